/** Runs the concurrent programs on one node of a built release, through its handle and through a remote client. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Prng } from '../../../src/base/prng.ts';
import { freePorts } from '../../support/node-process.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';
import { PAYLOAD_BYTES_MAX, PROGRAMS, type Stage, TIMEOUT_MS } from './concurrent-programs.ts';
import { Observation } from './observation.ts';
import { loadRelease } from './release-api.ts';

export const THIS_CHECKOUT = fileURLToPath(new URL('../../../..', import.meta.url));

const machineOf = (checkout: string): string => `
import { defineMachine } from ${JSON.stringify(pathToFileURL(join(checkout, 'dist/src/index.js')))};
export default defineMachine({
  name: 'tickets', version: 1, state: 'store',
  apply(state, { isRefused }) {
    state.put('sold', (state.get('sold') ?? 0) + 1);
    if (isRefused) throw new Error('refused');
    return state.get('sold');
  },
  query: (state) => state.get('sold'),
});`;

export async function observeRelease(checkout: string, seed: number): Promise<Map<string, Observation>> {
  const api = (await loadRelease(checkout)) as Stage['api'] | undefined;
  if (api === undefined) throw new Error(`${checkout} has no built release. Run npm ci there.`);
  const root = mkdtempSync(join(tmpdir(), 'synod-concurrent-'));
  try {
    const machine = join(root, 'tickets.mjs');
    writeFileSync(machine, machineOf(checkout));
    const [port] = await freePorts(1);
    await using node = await api.openNode({
      ...{ id: 1, members: `1@127.0.0.1:${port}`, directory: join(root, 'node'), bootstrap: true, machine },
      ...{ shards: 4, workers: 1, spinUs: 0, timeoutMs: TIMEOUT_MS, payloadBytesMax: PAYLOAD_BYTES_MAX },
      client: { listen: '127.0.0.1:0' },
    });
    await node.ready(TIMEOUT_MS);
    const url = node.clientUrl as string;
    await using client = api.openClient({ url, timeout: TIMEOUT_MS });
    const hosts = [node, client];
    const observations = new Map<string, Observation>();
    for (const [name, program] of Object.entries(PROGRAMS)) {
      const seen = new Observation();
      const stage = { api, url, hosts, stores: hosts.map((host) => api.kv(host)), prng: new Prng(seed), seen };
      await processWarningsOf(() => program(stage).catch((error) => seen.require(false, `the program threw ${error}`)));
      observations.set(name, seen);
    }
    return observations;
  } finally {
    rmSync(root, { recursive: true, force: true });
  }
}
