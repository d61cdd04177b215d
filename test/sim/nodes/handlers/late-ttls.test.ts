/** While log time is stalled, no linearizable or lease read returns a key long after its time to live. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import { WalWriter } from '../../../../src/storage/wal/writer.ts';
import { kv } from '../../../../src/store/open.ts';
import { interrupt } from '../episodes/episodes.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { code, leaderFirst, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const HOUR_MS = 3_600_000;
const TTL_MS = 3000;
const STALL_MS = 10_000;
const LEVELS = ['linearizable', 'lease'] as const;
const WRITER = Object.getOwnPropertyDescriptors(WalWriter.prototype);

const test = suite('sim nodes: late times to live');
const freeDisks = (): void => void Object.defineProperties(WalWriter.prototype, WRITER);
test.after.each(freeDisks);

const fillDisks = (): void =>
  void Object.defineProperties(WalWriter.prototype, { isFull: { get: () => true }, stage: { value: () => -1 } });

/** Resolves with the distinct values or error codes that the nodes give at both levels. */
async function answers(hosts: Host[], key: string): Promise<unknown[]> {
  const reads = hosts.flatMap((host) =>
    LEVELS.map((consistency) => host.execute(() => kv(host.node as Node).get(key, { consistency }))),
  );
  return [...new Set(await Promise.all(reads.map((read) => read.then((entry) => entry?.value, code))))];
}

function scripted(title: string, script: (operator: Operator, hosts: Host[]) => Promise<void>): void {
  const run = async (operator: Operator): Promise<void> => {
    const hosts = leaderFirst(await startVoters(operator, 3));
    await hosts[0].execute(async () => {
      const store = kv(hosts[0].node as Node);
      await store.put('permanent', 'found');
      await store.put('long', 'found', { ttlMs: HOUR_MS });
      await store.put('short', 'found', { ttlMs: TTL_MS });
    });
    assert.equal(await answers(hosts, 'short'), ['found']);
    await script(operator, hosts);
  };
  test(title, async () => void (await expectToPass(seedsFrom(1, 3), run, { shards: 1 })));
}

scripted('on full disks, only the reads of a key that has ended are refused', async ({ around }, hosts) => {
  fillDisks();
  await around.world.sleep(TTL_MS - 500);
  assert.equal(await answers(hosts, 'short'), ['found']);
  await around.world.sleep(STALL_MS);
  assert.equal(await answers(hosts, 'short'), ['ERR_SYNOD_DISK_FULL']);
  for (const key of ['permanent', 'long']) assert.equal(await answers(hosts, key), ['found']);
  freeDisks();
  assert.equal(await answers(hosts, 'short'), [undefined]);
});

scripted('the first reads after a pause of all hosts wait for the expiry', async (operator, hosts) => {
  const ends = hosts.map((host) => interrupt(operator, host, 'pause'));
  await operator.around.world.sleep(STALL_MS);
  for (const end of ends) end();
  assert.equal(await answers(hosts, 'short'), [undefined]);
  assert.equal(await answers(hosts, 'long'), ['found']);
});

scripted('while all disks stall, a read of a key that has ended times out', async ({ around }, hosts) => {
  for (const { process } of hosts) Object.assign(process as object, { flushMs: 2 * STALL_MS });
  await around.world.sleep(STALL_MS);
  assert.equal(await answers(hosts, 'short'), ['ERR_SYNOD_TIMEOUT']);
});

scripted('a clock that is far ahead ends no key, and delays only the first reads', async ({ around }, hosts) => {
  const { world } = around;
  world.skewsMs.set(hosts[1].id, 2 * HOUR_MS);
  assert.equal(await answers(hosts, 'long'), ['found']);
  await world.sleep(STALL_MS);
  const startMs = world.now;
  for (let round = 0; round < 5; round++) assert.equal(await answers(hosts, 'long'), ['found']);
  assert.ok(world.now - startMs < 1000, 'no read waits for a calendar');
});

scripted(
  'a clock that is ahead delays only the first read, even if its key ends meanwhile',
  async (operator, hosts) => {
    const { world } = operator.around;
    await world.sleep(STALL_MS);
    world.skewsMs.set(hosts[1].id, 60_000);
    const found: unknown[] = [];
    for (let round = 0; round < 5; round++) {
      await hosts[0].execute(() => kv(hosts[0].node as Node).put('brief', 'found', { ttlMs: 100 }));
      found.push(...(await answers([hosts[1]], 'brief')));
    }
    assert.equal(found.slice(1), Array(4).fill('found'));
  },
);

test.run();
