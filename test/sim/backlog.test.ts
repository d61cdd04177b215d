/**
 * Timers, fan-out and cycles with a backlog that is nearly always full (nodes/handlers/cascade.ts), on the appliers of one to four
 * shards. A seed delays, drops and repeats the relay's commands, and stops shards for a while. Each shard has a second
 * replica, which is restored from a snapshot again and again and must keep the same digest.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { groupOfKey } from '../../src/api/routing.ts';
import { Prng } from '../../src/base/prng.ts';
import { encodeOperation, encodeTrim, OP_REMOVE, readOutcome } from '../../src/wire/kv/message-commands.ts';
import { TYPED_BACKLOG } from '../../src/wire/typed-protocol.ts';
import { effort } from '../support/effort.ts';
import { BACKLOG_BYTES, MessageShard } from '../support/message-shards.ts';
import {
  CASCADE_KEYS,
  cascade,
  drawStep,
  EXPLOSION,
  expectEveryEffect,
  type Failure,
  JOBS,
  type Step,
  sumOf,
  type Tally,
} from './nodes/handlers/cascade.ts';

const test = suite('sim backlog');
const ROUNDS_MAX = 50_000;

class Run {
  readonly prng: Prng;
  readonly failures: Failure[] = [];
  readonly seen = { refusals: 0, delayedTimers: 0, deferrals: 0, bytesMax: 0 };
  readonly #shards: MessageShard[];
  readonly #twins: MessageShard[];
  readonly #accepted: Step[] = [];
  /** The relay's commands that are under way. A delivery has a source. */
  #commands: { shard: number; command: Uint8Array; source?: number }[] = [];
  #stopped = -1;

  constructor(seed: number) {
    this.prng = new Prng(seed);
    const length = 1 + (seed % 4);
    const create = () =>
      Array.from({ length }, (_, shard) => new MessageShard(cascade, shard, length).withLatestRules());
    [this.#shards, this.#twins] = [create(), create()];
  }

  #shardOf(key: string): MessageShard {
    return this.#shards[groupOfKey(key, this.#shards.length)];
  }

  #apply(shard: number, ...commands: Uint8Array[]): Uint8Array {
    const [one, twin] = [this.#shards[shard], this.#twins[shard]];
    if (this.prng.chance(0.003)) twin.restart(cascade);
    for (const replica of [one, twin]) replica.apply(...commands);
    assert.is(twin.applier.digest, one.applier.digest);
    const { seen } = this;
    seen.delayedTimers += Number(one.messages.delaysTimers);
    seen.deferrals += Number(one.messages.outbox.deferredBytes > 0);
    seen.bytesMax = Math.max(
      seen.bytesMax,
      sumOf(this.#shards, ({ messages }) => messages.backlog.bytes) / this.#shards.length,
    );
    return one.replies[0];
  }

  propose(step: Step): void {
    const key = this.prng.pick(CASCADE_KEYS);
    const { shard, protocol } = this.#shardOf(key);
    if (this.#apply(shard, protocol.encodeCommand(key, step))[0] === TYPED_BACKLOG) this.seen.refusals += 1;
    else this.#accepted.push(step);
  }

  round(): void {
    const { prng } = this;
    if (prng.chance(0.02)) this.#stopped = prng.range(0, 3 * this.#shards.length);
    for (const replica of [...this.#shards, ...this.#twins]) replica.logTimeMs += 1;
    for (const one of this.#shards.filter(({ shard }) => shard !== this.#stopped)) {
      if (one.applier.dueMs <= one.logTimeMs) this.#apply(one.shard);
      for (const shard of one.messages.outbox.targets)
        for (const command of prng.chance(0.3) ? one.messages.outbox.collect(shard, 512, 2) : [])
          this.#commands.push({ shard, command, source: one.shard });
    }
    for (const sent of this.#commands.splice(0)) {
      const { shard, command, source } = sent;
      if (prng.chance(0.2)) this.#commands.push(sent);
      if (prng.chance(0.2) || shard === this.#stopped) continue;
      const { cursor, deferred } = readOutcome(this.#apply(shard, command));
      if (source !== undefined) this.#commands.push({ shard: source, command: encodeTrim(shard, cursor, deferred) });
    }
  }

  /** Runs until nothing is left. Whenever no message is pending, it removes the failed ones, as an operator would. */
  finish(): void {
    for (let rounds = 0; ; rounds++) {
      assert.ok(rounds < ROUNDS_MAX, 'the messages or timers are stuck');
      this.round();
      if (this.#shards.some(({ messages }) => messages.outbox.pending > 0)) continue;
      for (const one of this.#shards)
        for (const failure of one.failed<Step>()) {
          this.failures.push(failure);
          this.#apply(one.shard, encodeOperation(OP_REMOVE, [], failure.id));
        }
      if (this.#shards.every(({ applier, messages }) => applier.dueMs === Infinity && messages.backlog.bytes === 0))
        break;
    }
    const tallies = CASCADE_KEYS.map((key) => this.#shardOf(key).read(key) as Tally);
    expectEveryEffect(this.#accepted, tallies, this.failures, this.#shardOf(JOBS).countJobs(JOBS));
  }
}

for (let seed = 1; seed <= effort(1, 4); seed++) {
  test(`U10: under overload, every timer and message has its effect once and in order (seed ${seed})`, () => {
    const run = new Run(seed);
    for (let i = 0; i < 60; i++) {
      run.propose(drawStep(run.prng));
      if (run.prng.chance(0.5)) run.round();
    }
    run.finish();
    assert.is(run.failures.length, 0);
    assert.ok(
      Object.values(run.seen).every((figure) => figure > 0),
      'every limit is reached',
    );
    assert.ok(run.seen.bytesMax < 6 * BACKLOG_BYTES);
  });

  test(`U10: messages that multiply without end are kept as failed, in bounded memory (seed ${seed})`, () => {
    const run = new Run(seed);
    run.propose(EXPLOSION);
    for (let i = 0; i < 10; i++) run.propose(drawStep(run.prng));
    run.finish();
    assert.ok(run.failures.length > 0);
    // The counted depths, the crowded ones and the failed messages may each take about four times the limit.
    assert.ok(run.seen.bytesMax < 12 * BACKLOG_BYTES);
  });
}

test.run();
