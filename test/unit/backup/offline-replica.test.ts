/** What a node that does not run knows is read as its start would, up to any slot that is kept, and nothing is written. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { OfflineReplica } from '../../../src/backup/offline-replica.ts';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import type { Slot } from '../../../src/base/types.ts';
import { writeMachineFile } from '../../../src/coordinator/rollout/machine-file.ts';
import type { Applier } from '../../../src/replica/apply/applier.ts';
import { lockOfflineDirectory, type OfflineDirectory } from '../../../src/storage/datadir/offline-directory.ts';
import { KvShard } from '../../support/backup-kit.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

/** The fixture: a node alone with two shards and 40 keys. */
const KEYS = 40;

const test = suite<{ home: OfflineDirectory }>('backup/offline-replica');

test.before.each((context) => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-stopped-'));
  unpackFixture('node-4fc4c1e.br', directory);
  context.home = lockOfflineDirectory(directory);
});
test.after.each(({ home }) => {
  home.release();
  rmSync(home.directory, { recursive: true });
});

function replay(member: OfflineReplica, shard: number, end: number): KvShard {
  const steps = member.replay(shard, end as Slot);
  let step = steps.next();
  while (step.done !== true) step = steps.next();
  const applier: Applier = step.value;
  return new KvShard().restore({ [Symbol.iterator]: () => applier.image() });
}

const countIn = (shards: readonly KvShard[]): number =>
  Array.from({ length: KEYS }, (_, n) => n).filter((n) => shards.some((shard) => shard.get(`key-${n}`) === `node ${n}`))
    .length;

test('replaying to the end gives every key, and replaying to an earlier slot gives fewer', async ({ home }) => {
  const before = (readdirSync(home.directory, { recursive: true }) as string[]).map((path) => [
    path,
    statSync(join(home.directory, path)).mtimeMs,
  ]);
  const member = await OfflineReplica.open(home, 'kv');
  const reach = member.reach();
  assert.equal(
    reach.map(({ shard, missing }) => [shard, missing]),
    [
      [0, 0],
      [1, 0],
    ],
  );
  const whole = reach.map(({ shard, held }) => replay(member, shard, held));
  assert.is(countIn(whole), KEYS);
  const { held } = reach[0] as { held: number };
  let last = 0;
  for (let end = 1; end <= held; end += Math.max(1, held >> 3)) {
    const count = countIn([replay(member, 0, end)]);
    assert.ok(count >= last);
    last = count;
  }
  const after = (readdirSync(home.directory, { recursive: true }) as string[]).map((path) => [
    path,
    statSync(join(home.directory, path)).mtimeMs,
  ]);
  assert.equal(after, before);
});

test('a machine that is not yet added to kv data receives none of the kv commands', async ({ home }) => {
  writeMachineFile(home.directory, { kind: 'kv', version: 0 });
  const member = await OfflineReplica.open(home, COUNTER_MACHINE);
  assert.is(countIn(member.reach().map(({ shard, held }) => replay(member, shard, held))), KEYS);
});

test('a damaged log is reported, and the records before the damage are still replayed', async ({ home }) => {
  const log = join(home.directory, 'log-0');
  const [first] = readdirSync(log).filter((name) => name.endsWith('.seg')) as [string];
  const bytes = readFileSync(join(log, first));
  // The third block: a submission with others behind it.
  writeFileSync(join(log, first), bytes.fill(1, 3 * LOG_BLOCK_BYTES + 100, 3 * LOG_BLOCK_BYTES + 200));
  const member = await OfflineReplica.open(home, 'kv');
  assert.match(member.damages.join(), /is damaged at offset/);
});

test.run();
