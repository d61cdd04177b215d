/** The log and its replay stay bounded if runs are shorter than a snapshot, or if short commands write much. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { kv, type Node } from '../../../../src/index.ts';
import { filesBelow } from '../episodes/file-mishaps.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim bounded log');

/** The files for going back in time have a bound of their own, and are never replayed. */
const filesOf = ({ disk }: Host, ending: string): string[] =>
  filesBelow(disk, DIRECTORY).filter((path) => path.endsWith(ending) && !path.includes('/rewind/'));

function makeHost({ around }: Operator, shards: number): Host {
  const host = new Host(1, { members: [1], shards, workers: 1, bootstrap: true }, around);
  return Object.assign(host, { hasClient: false });
}

async function open(operator: Operator, host: Host): Promise<Node> {
  host.start();
  while (host.node === undefined) await operator.around.world.sleep(0.1);
  return host.node;
}

test('a script that opens, writes and closes keeps few segments', async () => {
  const story = async (operator: Operator): Promise<void> => {
    const host = makeHost(operator, 8);
    for (let run = 0; run < 24; run++) {
      const node = await open(operator, host);
      await host.execute(() =>
        Promise.all(seedsFrom(0, 24).map((key) => kv(node).put(`key-${key}`, 'x'.repeat(50_000)))),
      );
      await host.stop('close');
      if (run < 3) assert.equal(filesOf(host, '.snapshot'), [], 'closing takes no snapshot that is not due');
      // Each run begins a segment, and the log is kept back to the second-newest snapshot.
      assert.ok(filesOf(host, '.seg').length <= 12, `run ${run} leaves ${filesOf(host, '.seg').length} segments`);
    }
  };
  await expectToPass([1], story, {
    snapshotLogBytes: 4 * LOG_SEGMENT_BYTES,
    payloadBytesMax: 1 << 16,
    laneBytes: 1 << 18,
  });
});

test('short commands that write much lead to a snapshot', async () => {
  const story = async (operator: Operator): Promise<void> => {
    const host = makeHost(operator, 1);
    const node = await open(operator, host);
    for (let command = 1; command <= 40; command++) {
      await host.execute(() => node.propose('all', 10 as never));
      // The shard is never idle, and the log grows by far less than the interval.
      await operator.around.world.sleep(50);
      if (command === 15) assert.equal(filesOf(host, '.snapshot'), []);
    }
    assert.is(filesOf(host, '.snapshot').length, 1);
    host.kill();
  };
  const machine = new URL('../machines/wide-machine.js', import.meta.url).href;
  await expectToPass([1], story, { machine, snapshotLogBytes: 4 << 20 });
});

test.run();
