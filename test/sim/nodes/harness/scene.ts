/** Steps for scripts that call a user's machine at particular nodes, without the checked clients. */
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import type { SynodError } from '../../../../src/base/errors.ts';
import type { Node } from '../../../../src/handles/node.ts';
import type { Host } from './host.ts';
import type { Operator } from './operator.ts';
import { seedsFrom } from './simulate.ts';

interface MachineHandle {
  propose(key: string, command: unknown, options: object): Promise<unknown>;
  read(key: string, query: unknown, options: object): Promise<unknown>;
}

export const KEY = 'k';

/** Starts voters with the ids from 1 on. Their log lines about stopped shards are expected. */
export async function startVoters(operator: Operator, count: number): Promise<Host[]> {
  const hosts = seedsFrom(1, count).map((id) => operator.newHost({ members: [] }, id));
  for (const host of hosts) Object.assign(host, { hasClient: false, isFaulty: true });
  operator.found(hosts, true);
  for (const host of hosts) host.start();
  await operator.ready();
  await operator.until('the machine is active', () =>
    hosts.every(({ node }) => node?.status().machine?.activeVersion === node?.status().machine?.version),
  );
  for (const host of hosts) host.commandLine = { members: seedsFrom(1, count) };
  return hosts;
}

/** Resolves with the reply, or with the error. */
export function callAt(
  host: Host,
  method: keyof MachineHandle,
  key: string,
  input: unknown,
  options = {},
): Promise<unknown> {
  const handle = host.node as unknown as MachineHandle;
  return host.execute(() => handle[method](key, input, { timeout: 5000, ...options })).catch((error) => error);
}

export const propose = (host: Host, command: unknown, options = {}) => callAt(host, 'propose', KEY, command, options);
export const read = (host: Host, query: unknown = null, options = {}) => callAt(host, 'read', KEY, query, options);
export const code = (outcome: unknown): string | undefined => (outcome as SynodError | undefined)?.code;
export const shardAt = ({ node }: Host) => (node as Node).status().shards[0];

export function leaderFirst(hosts: readonly Host[]): Host[] {
  return [...hosts].sort(
    (one, other) => Number(shardAt(other).role === 'leader') - Number(shardAt(one).role === 'leader'),
  );
}

/** Starts a host that is down, perhaps with other code, and waits until it has opened or failed to. */
export async function launch(operator: Operator, host: Host, machine = host.machine): Promise<void> {
  host.machine = machine;
  host.start();
  await operator.until(`node ${host.id} opens or fails`, () => host.node !== undefined || host.failure !== undefined);
}

/** Overwrites the first logged command of the type `marker` at a host that is down. */
export function damageLog(host: Host, marker: string): Promise<void> {
  const segmentsIn = (folder: string): string[] =>
    readdirSync(folder)
      .filter((name) => name.startsWith('log'))
      .flatMap((log) =>
        readdirSync(`${folder}/${log}`)
          .filter((name) => name.endsWith('.seg'))
          .map((name) => `${folder}/${log}/${name}`),
      );
  return host.tool(() => {
    const path = segmentsIn(host.paths.directory).find((one) => readFileSync(one).includes(marker)) as string;
    const file = openSync(path, 'r+');
    writeSync(file, Buffer.from('????'), 0, 4, readFileSync(path).indexOf(marker));
    closeSync(file);
  });
}
