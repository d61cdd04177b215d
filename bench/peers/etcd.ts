/**
 * Runs a three-member etcd cluster for comparison with Synod. Neither the etcd server nor its npm client has to be
 * installed; without them the comparison is skipped.
 */
import { spawnSync } from 'node:child_process';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { freePorts } from '../../test/support/node-process.ts';
import { startServer } from './servers.ts';

interface EtcdClient {
  put(key: string): { value(value: string): PromiseLike<unknown> };
  get(key: string): { string(): Promise<unknown> };
  maintenance: { status(): Promise<{ leader: string; header: { member_id: string } }> };
  close(): void;
}

const require = createRequire(import.meta.url);

const urlOf = (port: number): string => `http://127.0.0.1:${port}`;

/** Returns why the etcd server cannot run on this host, or undefined if it can. */
export function missingEtcdServer(): string | undefined {
  return spawnSync('etcd', ['--version']).error === undefined ? undefined : 'etcd is not on the PATH';
}

/** The same for the server together with its npm client. */
export function missingEtcd(): string | undefined {
  const missing = missingEtcdServer();
  if (missing !== undefined) return missing;
  try {
    require.resolve('etcd3');
    return undefined;
  } catch {
    return 'its client is not installed: npm install --no-save etcd3';
  }
}

async function checkHealth(port: number): Promise<void> {
  const { ok, status } = await fetch(`${urlOf(port)}/health`);
  if (!ok) throw new Error(`etcd answers its health check with the status ${status}.`);
}

/** Starts a member on each of the ports `listening`. The others reach it at its port in `advertised`. */
export async function startEtcdMembers(
  directory: string,
  listening: readonly number[],
  advertised = listening,
): Promise<{ clientPorts: number[]; pids: number[]; stop(): Promise<void> }> {
  const clientPorts = await freePorts(listening.length);
  const cluster = advertised.map((port, i) => `m${i}=${urlOf(port)}`).join();
  const closers: (() => unknown)[] = [];
  const servers = clientPorts.map((port, i) => {
    const peer = ['--listen-peer-urls', urlOf(listening[i]), '--initial-advertise-peer-urls', urlOf(advertised[i])];
    const own = ['--listen-client-urls', urlOf(port), '--advertise-client-urls', urlOf(port)];
    const place = ['--name', `m${i}`, '--data-dir', join(directory, `m${i}`), '--initial-cluster', cluster];
    return startServer('etcd', [...place, ...peer, ...own], closers);
  });
  const stop = async (): Promise<void> => {
    await Promise.all(closers.map((close) => close()));
  };
  try {
    await Promise.all(servers.map((server, i) => server.retry(() => checkHealth(clientPorts[i]))));
    return { clientPorts, pids: servers.map(({ pid }) => pid), stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

/** Starts three etcd members, and resolves with a client that is connected to their leader. */
export async function startEtcd(directory: string): Promise<{ client: EtcdClient } & AsyncDisposable> {
  const { Etcd3 } = require('etcd3') as { Etcd3: new (options: { hosts: string }) => EtcdClient };
  const members = await startEtcdMembers(directory, await freePorts(3));
  const clients: EtcdClient[] = [];
  const stop = (): Promise<void> => {
    for (const client of clients) client.close();
    return members.stop();
  };
  try {
    for (const port of members.clientPorts) clients.push(new Etcd3({ hosts: urlOf(port) }));
    const statuses = await Promise.all(clients.map((client) => client.maintenance.status()));
    const leader = statuses.findIndex(({ leader, header }) => leader === header.member_id);
    return { client: clients[Math.max(0, leader)], [Symbol.asyncDispose]: stop };
  } catch (error) {
    await stop();
    throw error;
  }
}
