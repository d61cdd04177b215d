import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MessageHold, type MessagesPort } from '../../../src/backup/message-hold.ts';
import { type BackupSource, takeBackup } from '../../../src/backup/take.ts';
import {
  ABSENT,
  DONE,
  OP_HOLD,
  OPERATION_BYTES,
  operationOf,
  UNSUPPORTED,
} from '../../../src/wire/kv/message-commands.ts';
import { collect, KvShard, sourceOf } from '../../support/backup-kit.ts';

const test = suite('backup/message-hold');

/** Two shards that record the steps of a backup. */
class Shards implements MessagesPort {
  readonly steps: string[] = [];
  /** The holds, by shard and id. */
  readonly held = new Set<string>();
  isSender = true;
  onStep = (_step: string): void => {};

  #note(step: string): void {
    this.steps.push(step);
    this.onStep(step);
  }

  hasSent = async (): Promise<boolean> => this.isSender;

  send = async (shard: number, command: Uint8Array): Promise<Uint8Array> => {
    const isHold = operationOf(command) === OP_HOLD;
    const name = `${shard} ${command.subarray(OPERATION_BYTES + (isHold ? 8 : 0))}`;
    const status = (isHold ? this.held.add(name) : this.held.delete(name)) ? DONE : ABSENT;
    this.#note(`${isHold ? 'hold' : 'release'} ${shard}`);
    return Uint8Array.of(status, ...new Uint8Array(OPERATION_BYTES - 1));
  };

  get source(): BackupSource {
    const source = sourceOf([new KvShard(), new KvShard()], { messages: this });
    const settle: BackupSource['settle'] = (shard, timeout) => {
      this.#note(`settle ${shard}`);
      return source.settle(shard, timeout);
    };
    const image: BackupSource['image'] = async (shard, from) => {
      const opened = await source.image(shard, from);
      this.#note(`open ${shard}`);
      return { ...opened, close: async () => this.#note(`close ${shard}`) };
    };
    return { ...source, settle, image };
  }
}

const inBoth = (...steps: string[]): string[] => steps.flatMap((step) => [`${step} 0`, `${step} 1`]);
const HELD_ATTEMPT = inBoth('hold', 'settle', 'open', 'release', 'close');
const codeOf = (work: Promise<unknown>): Promise<unknown> => work.catch(({ code }) => code);

test('B1: all shards are held before their slots are fixed, and released before a snapshot is read', async () => {
  const shards = new Shards();
  await collect(takeBackup(shards.source));
  assert.equal(shards.steps, [...inBoth('settle'), ...HELD_ATTEMPT]);
});

test('B1: a machine that has sent nothing is not held, unless it begins to send meanwhile', async () => {
  const unheld = inBoth('settle', 'settle', 'open', 'close');
  for (const beginsToSend of [false, true]) {
    const shards = new Shards();
    shards.isSender = false;
    shards.onStep = (step) => {
      shards.isSender ||= beginsToSend && step === 'open 0';
    };
    await collect(takeBackup(shards.source));
    assert.equal(shards.steps, [...unheld, ...(beginsToSend ? HELD_ATTEMPT : [])]);
  }
});

test('B1: the snapshots are taken again if a hold has expired, and the backup fails if every hold does', async () => {
  for (const expiries of [1, 3]) {
    const shards = new Shards();
    let left = expiries;
    shards.onStep = (step) => void (step === 'open 1' && left-- > 0 && shards.held.delete([...shards.held][1]));
    const outcome = await codeOf(collect(takeBackup(shards.source)).then(() => 'done'));
    assert.is(outcome, expiries === 1 ? 'done' : 'ERR_SYNOD_TIMEOUT');
    assert.equal(shards.steps.slice(2), new Array(Math.min(3, expiries + 1)).fill(HELD_ATTEMPT).flat());
  }
});

test('a backup that fails or is not read to its end releases the shards and closes its snapshots', async () => {
  const failing = new Shards();
  const { source } = failing;
  const image: BackupSource['image'] = (shard, from) =>
    shard === 0 ? source.image(shard, from) : Promise.reject({ code: 'EIO' });
  assert.is(await codeOf(collect(takeBackup({ ...source, image }))), 'EIO');
  assert.equal(failing.steps.slice(-4), ['open 0', 'release 0', 'release 1', 'close 0']);
  const unread = new Shards();
  let parts = 0;
  for await (const _part of takeBackup(unread.source)) if (++parts === 2) break;
  assert.equal(unread.steps.slice(2), HELD_ATTEMPT);
});

test('a backup is refused if the shards have sent messages but cannot hold them', async () => {
  const shards = new Shards();
  shards.send = async () => Uint8Array.of(UNSUPPORTED);
  assert.is(await codeOf(collect(takeBackup(shards.source))), 'ERR_SYNOD_UPGRADING');
});

test('B1: a renewal overlaps the previous hold, and does not hide its expiry', async () => {
  for (const hasExpired of [false, true]) {
    const shards = new Shards();
    const hold = new MessageHold(shards, { shards: 2, ttlMs: 3, timeout: undefined });
    await hold.begin();
    if (hasExpired) shards.held.clear();
    while (!shards.steps.includes('release 1')) await new Promise(setImmediate);
    assert.equal(shards.steps.slice(0, 6), inBoth('hold', 'hold', 'release'));
    assert.is(await hold.end(), !hasExpired);
    assert.is(shards.held.size, 0);
  }
});

test.run();
