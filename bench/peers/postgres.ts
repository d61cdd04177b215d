/** Runs a PostgreSQL primary with two streaming standbys. A commit waits until one of them has flushed it. */
import { execFile } from 'node:child_process';
import { chownSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import pg from 'pg';
import { freePorts } from '../../test/support/node-process.ts';
import { COPIES, HOST, type Server, type Servers, startServer, versionOf } from './servers.ts';

export const POSTGRES_USER = 'postgres';
/** PostgreSQL refuses to run as root. */
const NOBODY = { uid: 65_534, gid: 65_534 };

const SETTINGS = {
  listen_addresses: HOST,
  unix_socket_directories: '',
  max_connections: 300,
  // All data fits in memory, and no checkpoint falls into a run.
  shared_buffers: '512MB',
  max_wal_size: '4GB',
  checkpoint_timeout: '1h',
  // The standbys begin at the first record, however late they connect.
  wal_keep_size: '1GB',
  synchronous_commit: 'on',
  synchronous_standby_names: 'ANY 1 (*)',
};

/** Returns why PostgreSQL cannot run on this host, or undefined if it can. */
export function missingPostgres(): string | undefined {
  const absent = ['postgres', 'initdb'].find((program) => versionOf(program) === undefined);
  return absent && `${absent} is not on the PATH`;
}

/** Runs statements on a connection of their own, and returns the rows of a single one. */
export async function queryOnce(port: number, text: string): Promise<Record<string, unknown>[]> {
  const client = new pg.Client({ host: HOST, port, user: POSTGRES_USER, database: 'postgres' });
  await client.connect();
  return (await client.query(text).finally(() => client.end())).rows;
}

/** The primary's data is in the folder `0` of `directory`. `settings` replace the usual ones. */
export async function startPostgres(
  directory: string,
  stack: (() => unknown)[],
  settings: object = {},
): Promise<Servers> {
  const user = process.getuid?.() === 0 ? NOBODY : undefined;
  if (user !== undefined) chownSync(directory, user.uid, user.gid);
  const options = { ...user, cwd: '/' };
  const run = (program: string, ...args: string[]): Promise<unknown> => promisify(execFile)(program, args, options);
  const ports = await freePorts(COPIES);
  const [primary, ...standbys] = ports.map((_, index) => join(directory, `${index}`));
  await run('initdb', '-D', primary, '-U', POSTGRES_USER, '-A', 'trust', '--locale=C', '--no-sync');
  for (const standby of standbys) {
    await run('cp', '-Rp', primary, standby);
    writeFileSync(join(standby, 'standby.signal'), '');
    if (user !== undefined) chownSync(join(standby, 'standby.signal'), user.uid, user.gid);
  }
  const serve = (data: string, own: object): Server => {
    const flags = Object.entries({ ...SETTINGS, ...settings, ...own }).flatMap(([name, value]) => [
      '-c',
      `${name}=${value}`,
    ]);
    return startServer('postgres', ['-D', data, ...flags], stack, { ...options, killSignal: 'SIGQUIT' });
  };
  // A standby that finds no primary waits five seconds before it tries again.
  await serve(primary, { port: ports[0] }).retry(() => queryOnce(ports[0], 'select'));
  const source = { primary_conninfo: `host=${HOST} port=${ports[0]} user=${POSTGRES_USER}` };
  const otherPids: number[] = [];
  for (const [index, data] of standbys.entries()) {
    const port = ports[index + 1];
    otherPids.push(await serve(data, { port, ...source }).retry(() => receiverAt(port)));
  }
  return { port: ports[0], otherPids };
}

/** Returns the id of the process that receives and flushes a standby's log. */
async function receiverAt(port: number): Promise<number> {
  const [receiver] = await queryOnce(port, "select pid from pg_stat_wal_receiver where status = 'streaming'");
  if (receiver === undefined) throw new Error('A standby does not stream from the primary.');
  return Number(receiver['pid']);
}
