/** A machine that blocks a node's shared thread must not make the other nodes take it for dead. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SILENT_MS_MAX } from '../../../src/base/limits.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/machines/blocking-machine');

test('the links of a node stay up while a query blocks for twice their timeout', async () => {
  using modules = new MachineModules();
  const machine = modules.define(`state: 'store', apply() {},
    query: (_state, ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)`);
  await using local = await openLocalNodes({ machine, workers: 1, durability: 'fs' });
  const { nodes } = local;
  await until(() => nodes.every(({ links }) => links.every(({ state }) => state === 'up')));
  // The stand-in starts at the first housekeeping that finds a link, which also sends the first ping.
  await until(() => nodes[2].links.every(({ rttUs }) => rttUs > 0));
  const changes: unknown[] = [];
  for (const node of nodes) node.on('link', (change) => void (change.isUp || changes.push(change)));
  assert.is(await nodes[2].read('key', (2 * SILENT_MS_MAX) as never, { timeout: 60_000 }), 'timed-out');
  await nodes[2].propose('key', {} as never, { timeout: 60_000 });
  assert.equal(changes, []);
});

test.run();
