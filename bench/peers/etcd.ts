/**
 * Runs a three-member etcd cluster for comparison with Synod. Neither the etcd server nor its npm client has to be
 * installed; without them the comparison is skipped.
 */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { freePorts } from '../../test/support/node-process.ts';
import { until } from '../../test/support/until.ts';

interface EtcdClient {
  put(key: string): { value(value: string): PromiseLike<unknown> };
  get(key: string): { string(): Promise<unknown> };
  maintenance: { status(): Promise<{ leader: string; header: { member_id: string } }> };
  close(): void;
}

const require = createRequire(import.meta.url);

/** Returns why etcd cannot run on this host, or undefined if it can. */
export function missingEtcd(): string | undefined {
  if (spawnSync('etcd', ['--version']).error !== undefined) return 'etcd is not on the PATH';
  try {
    require.resolve('etcd3');
    return undefined;
  } catch {
    return 'its client is not installed: npm install --no-save etcd3';
  }
}

/** Starts three etcd members, and resolves with a client that is connected to their leader. */
export async function startEtcd(directory: string): Promise<{ client: EtcdClient } & AsyncDisposable> {
  const { Etcd3 } = require('etcd3') as { Etcd3: new (options: { hosts: string }) => EtcdClient };
  const urls = (await freePorts(6)).map((port) => `http://127.0.0.1:${port}`);
  const cluster = [0, 1, 2].map((i) => `m${i}=${urls[i]}`).join();
  const servers = [0, 1, 2].map((i) => {
    const peer = ['--listen-peer-urls', urls[i], '--initial-advertise-peer-urls', urls[i]];
    const own = ['--listen-client-urls', urls[3 + i], '--advertise-client-urls', urls[3 + i]];
    const place = ['--name', `m${i}`, '--data-dir', join(directory, `m${i}`), '--initial-cluster', cluster];
    return spawn('etcd', [...place, ...peer, ...own], { stdio: 'ignore' });
  });
  const exits = servers.map((server) => once(server, 'exit'));
  const clients: EtcdClient[] = [];
  const stop = async (): Promise<void> => {
    for (const client of clients) client.close();
    for (const server of servers) server.kill('SIGKILL');
    await Promise.all(exits);
  };
  try {
    for (const hosts of urls.slice(3)) {
      await until(() =>
        fetch(`${hosts}/health`).then(
          ({ ok }) => ok,
          () => false,
        ),
      );
      clients.push(new Etcd3({ hosts }));
    }
    const statuses = await Promise.all(clients.map((client) => client.maintenance.status()));
    const leader = statuses.findIndex(({ leader, header }) => leader === header.member_id);
    return { client: clients[Math.max(0, leader)], [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
