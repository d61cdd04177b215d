/** A query that reaches a key through `read` or an index must treat its date as a direct read does. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { type Index, json, kv } from '../../../../src/index.ts';
import { effort } from '../../../support/effort.ts';
import { interrupt } from '../episodes/episodes.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const MACHINE = new URL('../machines/query-dates-machine.js', import.meta.url).href;
const LIFE_MS = 2000;
const LATE_MS = 1500;

type Theater = { read(key: string, query: unknown, options: object): Promise<boolean>; index(name: string): Index };
/** Resolves with true if the ticket with the date exists. */
type Probe = (node: Theater, options: object) => Promise<boolean>;

const usher =
  (type: string): Probe =>
  (node, options) =>
    node.read('usher', { type }, options);

const PROBES: Record<string, Probe> = {
  'a direct read': (node, options) => node.read('ticket:dated', null, options),
  'context.read': usher('read'),
  "a query's list": usher('list'),
  "a handle's list": async (node, options) => (await node.index('seats').list([1], options).toArray()).length > 0,
};

/** Each lets the date pass by the wall clock before the shard can log that. */
const DELAYS: Record<string, (operator: Operator) => Promise<void>> = {
  'a step of the wall clock': async ({ around }) => {
    around.world.wallStepMs += LIFE_MS + LATE_MS;
  },
  'a pause of all hosts': async (operator) => {
    const ends = operator.voters.map((host) => interrupt(operator, host, 'pause'));
    await operator.around.world.sleep(LIFE_MS + LATE_MS);
    for (const end of ends) end();
  },
};

async function expectNoOverdueKey(operator: Operator, probe: Probe): Promise<void> {
  const hosts = await startVoters(operator, 3);
  const put = (name: string, seat: number, options = {}) =>
    hosts[0].execute(() =>
      kv<number>(hosts[0].node as Node, { codec: json, machineValues: true }).put(
        `{ticket:${name}}seat`,
        seat,
        options,
      ),
    );
  await put('permanent', 2);
  for (const consistency of ['linearizable', 'lease'])
    for (const [name, delay] of Object.entries(DELAYS)) {
      const ask = (host: Host) => host.execute(() => probe(host.node as never, { consistency, timeout: 6000 }));
      await put('dated', 1, { expiresAt: Date.now() + LIFE_MS });
      assert.equal(await Promise.all(hosts.map(ask)), [true, true, true]);
      await delay(operator);
      assert.equal(await Promise.all(hosts.map(ask)), [false, false, false], `a ${consistency} read after ${name}`);
    }
}

const test = suite('sim nodes: dates in queries');

for (const [name, probe] of Object.entries(PROBES))
  test(`${name} does not show a key that is over a second past its date`, async () => {
    const settings = { shards: 1, machine: MACHINE };
    await expectToPass(seedsFrom(1, effort(1, 5)), (operator) => expectNoOverdueKey(operator, probe), settings);
  });

test.run();
