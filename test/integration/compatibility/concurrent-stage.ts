/**
 * Runs the concurrent programs on a built release: on one node, through its handle and through a remote client, and on
 * three nodes of which one lags.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Prng } from '../../../src/base/prng.ts';
import { FaultProxy } from '../../support/fault-proxy.ts';
import { freePorts } from '../../support/node-process.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';
import { PAYLOAD_BYTES_MAX, PROGRAMS, type Stage, TIMEOUT_MS } from './concurrent-programs.ts';
import { LAGGING_PROGRAMS } from './lagging-programs.ts';
import { Observation } from './observation.ts';
import { loadRelease } from './release-api.ts';

export const THIS_CHECKOUT = fileURLToPath(new URL('../../../..', import.meta.url));

export const machineOf = (checkout: string): string => `
import { defineMachine, refusal } from ${JSON.stringify(pathToFileURL(join(checkout, 'dist/src/index.js')))};
export default defineMachine({
  name: 'tickets', version: 1, state: 'store',
  apply(state, command) {
    state.put('sold', (state.get('sold') ?? 0) + 1);
    if (command === null || command.isRefused) throw refusal('REFUSED');
    return state.get('sold');
  },
  query: (state) => state.get('sold'),
});`;

/** The delay of the far node's links in each direction. */
const LAG_MS = 20;
const SETTINGS = { bootstrap: true, workers: 1, spinUs: 0, timeoutMs: TIMEOUT_MS, payloadBytesMax: PAYLOAD_BYTES_MAX };

export async function observeRelease(checkout: string, seed: number): Promise<Map<string, Observation>> {
  const api = (await loadRelease(checkout)) as Stage['api'];
  const root = mkdtempSync(join(tmpdir(), 'synod-concurrent-'));
  try {
    writeFileSync(join(root, 'tickets.mjs'), machineOf(checkout));
    return new Map([...(await observeOneNode(api, root, seed)), ...(await observeThreeNodes(api, root, seed))]);
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}

async function observe<Parts>(
  programs: Readonly<Record<string, (stage: Parts & Pick<Stage, 'prng' | 'seen'>) => Promise<void>>>,
  parts: Parts,
  seed: number,
): Promise<[string, Observation][]> {
  const observations: [string, Observation][] = [];
  for (const [name, program] of Object.entries(programs)) {
    const seen = new Observation();
    const stage = { ...parts, prng: new Prng(seed), seen };
    await processWarningsOf(() => program(stage).catch((error) => seen.require(false, `the program threw ${error}`)));
    observations.push([name, seen]);
  }
  return observations;
}

async function observeOneNode(api: Stage['api'], root: string, seed: number): Promise<[string, Observation][]> {
  const [port] = await freePorts(1);
  await using node = await api.openNode({
    ...SETTINGS,
    ...{ id: 1, members: `1@127.0.0.1:${port}`, directory: join(root, 'node'), machine: join(root, 'tickets.mjs') },
    shards: 4,
    client: { listen: '127.0.0.1:0' },
  });
  await node.ready(TIMEOUT_MS);
  const url = node.clientUrl as string;
  await using client = api.openClient({ url, timeoutMs: TIMEOUT_MS });
  const hosts = [node, client];
  return await observe(PROGRAMS, { api, url, hosts, stores: hosts.map((host) => api.kv(host)) }, seed);
}

/** Node 3 never leads, and all its links pass through proxies that delay them. */
async function observeThreeNodes(api: Stage['api'], root: string, seed: number): Promise<[string, Observation][]> {
  const ports = await freePorts(3);
  const proxies = await Promise.all(ports.map((port) => FaultProxy.open(port)));
  const open = (id: number) =>
    api.openNode({
      ...SETTINGS,
      ...{ id, directory: join(root, `${id}`), shards: 1, transport: 'tcp', canLead: (_shard, node) => node !== 3 },
      listen: { host: '127.0.0.1', port: ports[id - 1] },
      members: ports.map((port, at) => ({
        id: at + 1,
        host: '127.0.0.1',
        port: (id === 3) === (at === 2) ? port : proxies[at].port,
      })),
    });
  const hosts = await Promise.all([1, 2, 3].map(open));
  try {
    await Promise.all(hosts.map((node) => node.ready(TIMEOUT_MS)));
    for (const proxy of proxies) proxy.set({ delayMs: LAG_MS });
    const stores = hosts.map((host) => api.kv(host));
    const parts = { api, url: '', hosts, stores, near: stores[0], far: stores[2], farNode: hosts[2], proxies };
    return await observe(LAGGING_PROGRAMS, parts, seed);
  } finally {
    await Promise.all(hosts.map((node) => node.close()));
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}
