/** Applying values: order, exactly once, log time, session records, digests, malformed batches, failures, queries. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Command, Reply, StateMachine } from '../../../../src/api/state-machine.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { PREFETCH_COMMANDS_MAX, REPLY_BYTES_MAX } from '../../../../src/base/limits.ts';
import { Applier, MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import {
  REPLY_HEADER_BYTES,
  REPLY_OK,
  REPLY_QUERY_FAILED,
  REPLY_STATUS_WORD,
  REPLY_TOO_LARGE,
  TYPE_FRAME,
} from '../../../../src/rings/layout.ts';
import { BatchWriter } from '../../../support/batch-writer.ts';
import { hosted } from '../../../support/hosted.ts';

interface Applied {
  session: number;
  number: number;
  bytes: number[];
  logTimeMs: number;
  slot: number;
}

/**
 * Records its calls and replies with the command's bytes. A command that starts with 0xff throws, 0xfe gives an
 * oversized reply, and 0xfd gives none.
 */
class Recorder implements StateMachine {
  readonly applied: Applied[] = [];

  apply(command: Command, reply: Reply): void {
    const bytes = Array.from(command.bytes.subarray(command.offset, command.offset + command.length));
    if (bytes[0] === 0xff) throw new Error('broken');
    const { session, number, logTimeMs, slot } = command;
    this.applied.push({ session, number, bytes, logTimeMs, slot });
    if (bytes[0] === 0xfe) reply.length = REPLY_BYTES_MAX + 1;
    else if (bytes[0] !== 0xfd) this.query(command, reply);
  }

  query(query: Command, reply: Reply): void {
    if (query.bytes[query.offset] === 0xff) throw new RangeError('no such question');
    const bytes = query.bytes.slice(query.offset, query.offset + query.length);
    if (bytes.length <= reply.capacity) reply.bytes.set(bytes, reply.offset);
    reply.length = bytes.length;
  }

  prefetch?: NonNullable<StateMachine['prefetch']>;

  snapshot(): Iterable<Uint8Array> {
    return [];
  }

  restore(): void {}
}

class Rig {
  readonly machine = new Recorder();
  readonly sessions = new SessionTable();
  readonly applier = new Applier(hosted(this.machine), this.sessions);
  slot = 0;

  apply(batch: BatchWriter): this {
    this.applier.applyValue(batch.bytes, batch.words, batch.offset, batch.length, this.slot);
    this.slot += 1;
    return this;
  }

  /** Opens a session; returns its id. */
  open(nonce: number): number {
    this.apply(new BatchWriter().begin(0).openSession(nonce, 0));
    return this.sessions.findByNonce(nonce, 0);
  }

  numbers(): number[] {
    return this.machine.applied.map(({ number }) => number);
  }
}

const noMachine: StateMachine = { apply: () => {}, query: () => {}, snapshot: () => [], restore: () => {} };
const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
const batch = (logTimeMs = 0): BatchWriter => new BatchWriter().begin(logTimeMs);
const test = suite('replica/apply/applier');

test('commands reach the machine in order, with their bytes, session, number, slot and log time', () => {
  const rig = new Rig();
  const one = rig.open(1);
  const two = rig.open(2);
  rig.apply(batch(70).command(one, 1, bytes(10)).command(two, 1, bytes(20, 21)).command(one, 2, bytes()));
  assert.equal(rig.machine.applied, [
    { session: one, number: 1, bytes: [10], logTimeMs: 70, slot: 2 },
    { session: two, number: 1, bytes: [20, 21], logTimeMs: 70, slot: 2 },
    { session: one, number: 2, bytes: [], logTimeMs: 70, slot: 2 },
  ]);
  assert.is(rig.applier.commands, 3);
});

test('duplicate commands and commands after a gap in the numbers do not reach the machine', () => {
  const rig = new Rig();
  const id = rig.open(1);
  const value = batch();
  for (const number of [1, 1, 3, 2, 2, 1, 4, 3]) value.command(id, number, bytes(number));
  rig.apply(value).apply(value);
  assert.equal(rig.numbers(), [1, 2, 3, 4]);
  assert.is(rig.sessions.lastApplied(rig.sessions.lookup(id)), 4);
});

test('request numbers above 32 bits are preserved', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(
    batch()
      .command(id, 2 ** 32 + 1, bytes(9))
      .command(id, 1, bytes(1)),
  );
  assert.equal(
    rig.machine.applied.map((one) => one.bytes),
    [[1]],
  );
});

test('commands of unknown and closed sessions are dropped', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(
    batch()
      .command(id + 1, 1, bytes(1))
      .command(0, 1, bytes(1))
      .command(id, 1, bytes(1)),
  );
  rig.apply(batch().command(id, 2, bytes(1)).closeSession(id).command(id, 3, bytes(1)));
  assert.equal(rig.numbers(), [1, 2]);
});

test('a session may be opened and used in one value', () => {
  const rig = new Rig();
  const id = new Rig().open(1);
  rig.apply(batch().openSession(1, 0).command(id, 1, bytes(1)).openSession(1, 0).command(id, 2, bytes(2)));
  assert.equal(rig.numbers(), [1, 2]);
});

test('padding records of any size are skipped', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(batch().padding(8).command(id, 1, bytes(1)).padding(56).command(id, 2, bytes(2)).padding(16));
  assert.equal(rig.numbers(), [1, 2]);
});

test('log time never decreases, and can use 53 bits', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(batch(2 ** 40 + 5).command(id, 1, bytes(1)));
  rig.apply(batch(2 ** 40).command(id, 2, bytes(2)));
  assert.equal(
    rig.machine.applied.map(({ logTimeMs }) => logTimeMs),
    [2 ** 40 + 5, 2 ** 40 + 5],
  );
  assert.is(rig.applier.logTimeMs, 2 ** 40 + 5);
});

test('replies are stored by request number, and an oversized one is stored as its status only', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(
    batch()
      .command(id, 1, bytes(1, 2, 3, 4))
      .command(id, 2, bytes(0xfe))
      .command(id, 3, bytes(5)),
  );
  const index = rig.sessions.lookup(id);
  const target = new Int32Array(64);
  const size = rig.sessions.measureRun(index, 1, 1024);
  assert.is(rig.sessions.copyRun(index, 1, new Uint8Array(target.buffer), target, 0, size), 3);
  assert.equal(Array.from(target.slice(0, 3)), [REPLY_HEADER_BYTES + 4, REPLY_OK, 0x04030201]);
  assert.equal(Array.from(target.slice(4, 6)), [REPLY_HEADER_BYTES, REPLY_TOO_LARGE]);
  assert.is(target[6 + REPLY_STATUS_WORD + 1] & 0xff, 5);
});

test('a machine that writes no reply produces an empty one', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(
    batch()
      .command(id, 1, bytes(1, 2, 3))
      .command(id, 2, bytes(0xfd)),
  );
  assert.is(rig.sessions.measureRun(rig.sessions.lookup(id), 2, 1024), REPLY_HEADER_BYTES);
});

test('a no-op slot applies nothing and leaves the digest unchanged', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(batch().command(id, 1, bytes(1)));
  const { digest, commands } = rig.applier;
  rig.applier.applyValue(new Uint8Array(8), new Int32Array(2), 0, 0, rig.slot);
  assert.equal([rig.applier.digest, rig.applier.commands], [digest, commands]);
  assert.ok(rig.applier.knowsDigestAt(rig.slot + 1));
  assert.is(rig.applier.digestAt(rig.slot + 1), digest);
});

test('the digest depends on every reply byte and on the order of replies, but not on batching', () => {
  const digestOf = (...values: number[][]): number => {
    const rig = new Rig();
    const id = rig.open(1);
    let number = 0;
    for (const replies of values) {
      const value = batch();
      for (const reply of replies) value.command(id, (number += 1), bytes(7, 7, 7, 7, reply));
      rig.apply(value);
    }
    return rig.applier.digest;
  };
  assert.is(digestOf([1, 2, 3]), digestOf([1], [2, 3]));
  assert.is.not(digestOf([1, 2, 3]), digestOf([1, 3, 2]));
  assert.is.not(digestOf([1, 2, 3]), digestOf([1, 2]));
  assert.is.not(digestOf([1, 2, 3]), digestOf([1, 2, 4]));
});

test('an empty reply and an oversized reply have different digests', () => {
  const digestOf = (payload: Uint8Array): number => {
    const rig = new Rig();
    return rig.apply(batch().command(rig.open(1), 1, payload)).applier.digest;
  };
  assert.is.not(digestOf(bytes()), digestOf(bytes(0xfe)));
});

test('digests are available for the last 4096 watermarks only', () => {
  const rig = new Rig();
  const id = rig.open(1);
  const digests = [0, rig.applier.digest];
  for (let number = 1; number <= 5000; number++) {
    digests.push(rig.apply(batch().command(id, number, bytes(number & 0x7f))).applier.digest);
  }
  const last = rig.slot;
  for (const watermark of [last, last - 1, last - 4095]) {
    assert.ok(rig.applier.knowsDigestAt(watermark));
    assert.is(rig.applier.digestAt(watermark), digests[watermark]);
  }
  for (const watermark of [last + 1, last - 4096, 0]) assert.not(rig.applier.knowsDigestAt(watermark));
});

test('a malformed value violates an invariant, and the records after the fault are not applied', () => {
  const word = (at: number) => (24 + 16 + at) >> 2;
  const spoil: [RegExp, (value: BatchWriter) => void][] = [
    [/must begin with a batch header/, (value) => (value.words[24 >> 2] = 1)],
    [/must begin with a batch header/, (value) => (value.length = 8)],
    [/must lie inside its batch/, (value) => (value.words[word(0)] = 0)],
    [/must lie inside its batch/, (value) => (value.words[word(0)] = -8)],
    [/must lie inside its batch/, (value) => (value.words[word(0)] = 1 << 30)],
    [/command must have a complete header/, (value) => (value.words[word(0)] = 8)],
    [/only commands and session records/, (value) => (value.words[word(4)] = TYPE_FRAME << 24)],
  ];
  for (const [message, change] of spoil) {
    const rig = new Rig();
    rig.machine.prefetch = () => {};
    const value = batch().command(rig.open(1), 1, bytes(1)).command(1, 1, bytes(1));
    change(value);
    assert.throws(
      () => rig.apply(value),
      (error: unknown) => {
        return error instanceof SynodError && error.code === 'ERR_SYNOD_INVARIANT' && message.test(error.message);
      },
    );
    assert.equal(rig.numbers(), []);
  }
});

test('truncated session records are rejected as malformed', () => {
  const short = batch().openSession(1, 0);
  short.words[(24 + 16) >> 2] = 16;
  short.length -= 8;
  assert.throws(() => new Rig().apply(short), /must contain a nonce/);
  const close = batch().closeSession(1);
  close.words[(24 + 16) >> 2] = 8;
  assert.throws(() => new Rig().apply(close), /session record must have a complete header/);
});

test('a throw in apply becomes a MachineFailure with its cause, and the slot gets no digest', () => {
  const rig = new Rig();
  const id = rig.open(1);
  const value = batch().command(id, 1, bytes(1)).command(id, 2, bytes(0xff)).command(id, 3, bytes(3));
  assert.throws(
    () => rig.apply(value),
    (error: unknown) => {
      return error instanceof MachineFailure && (error.cause as Error).message === 'broken';
    },
  );
  assert.equal(rig.numbers(), [1]);
  assert.not(rig.applier.knowsDigestAt(rig.slot + 1));
});

test('a SynodError that the machine throws is wrapped in one MachineFailure', () => {
  const thrown = new SynodError('ERR_SYNOD_KEY', 'from within the machine');
  const sessions = new SessionTable();
  const apply = (): never => {
    throw thrown;
  };
  const applier = new Applier(hosted({ ...noMachine, apply }), sessions);
  const opening = batch().openSession(1, 0);
  applier.applyValue(opening.bytes, opening.words, opening.offset, opening.length, 0);
  const value = batch().command(sessions.findByNonce(1, 0), 1, bytes(1));
  assert.throws(
    () => applier.applyValue(value.bytes, value.words, value.offset, value.length, 1),
    (error: unknown) => error instanceof MachineFailure && error.cause === thrown,
  );
});

test('any thrown value or invalid reply length fails only that query', () => {
  const ask = (query: StateMachine['query']): [number, number] => {
    const applier = new Applier(hosted({ ...noMachine, query }), new SessionTable());
    applier.queries.run(new Uint8Array(8), new Int32Array(2), 0, 1, 100);
    return [applier.queries.status, applier.queries.length];
  };
  for (const length of [-1, 2.5, 101, Number.NaN]) {
    const answer = (_query: Command, reply: Reply): void => {
      reply.length = length;
    };
    assert.equal(ask(answer), [REPLY_TOO_LARGE, 0]);
  }
  for (const thrown of [Object.create(null), undefined, Object.assign(new Error(), { message: Symbol('odd') })]) {
    const answer = (): never => {
      throw thrown;
    };
    assert.is(ask(answer)[0], REPLY_QUERY_FAILED);
  }
});

test('prefetch announces each group of commands before any of them is applied', () => {
  const rig = new Rig();
  const id = rig.open(1);
  const events: string[] = [];
  const value = batch().padding(24);
  for (let number = 1; number <= PREFETCH_COMMANDS_MAX + 2; number++)
    value.command(id, number, bytes(number)).padding(8);
  rig.machine.prefetch = (words, payloads, count) => {
    assert.is(words, value.words);
    for (const word of payloads.subarray(0, count)) events.push(`heard ${words[word] & 0xff}`);
  };
  const apply = rig.machine.apply.bind(rig.machine);
  rig.machine.apply = (command, reply) => {
    events.push(`applied ${command.number}`);
    apply(command, reply);
  };
  rig.apply(value);
  const part = (verb: string, first: number, count: number) =>
    Array.from({ length: count }, (_, i) => `${verb} ${first + i}`);
  assert.equal(events, [
    ...part('heard', 1, PREFETCH_COMMANDS_MAX),
    ...part('applied', 1, PREFETCH_COMMANDS_MAX),
    ...part('heard', PREFETCH_COMMANDS_MAX + 1, 2),
    ...part('applied', PREFETCH_COMMANDS_MAX + 1, 2),
  ]);
});

test('V6: during a restore, applying, querying and taking an image are refused', () => {
  const donor = new Rig();
  const id = donor.open(1);
  donor.apply(batch(70).command(id, 1, bytes(10)));
  const rig = new Rig().apply(batch(3));
  const steps = rig.applier.restore(donor.applier.image());
  assert.not(steps.next().done);
  assert.equal([rig.applier.digest, rig.applier.logTimeMs, rig.applier.knowsDigestAt(1)], [0, 3, false]);
  assert.throws(() => rig.apply(batch(80)), /V6/);
  assert.throws(() => rig.applier.queries.run(bytes(1), new Int32Array(1), 0, 1, 8), /V6/);
  assert.throws(() => rig.applier.image(), /V6/);
  assert.ok(steps.next().done);
  const { digest, logTimeMs, commands } = rig.applier;
  assert.equal([digest, logTimeMs, commands], [donor.applier.digest, 70, 1]);
  rig.slot = 2;
  rig.apply(batch(80).command(id, 2, bytes(11)));
  assert.equal(rig.numbers(), [2]);
});

test('a query bypasses the log, and one that throws or has an oversized reply fails alone', () => {
  const rig = new Rig();
  const id = rig.open(1);
  rig.apply(batch(9).command(id, 1, bytes(1)));
  const { digest } = rig.applier;
  const ask = (question: Uint8Array, room: number): [number, string] => {
    const memory = new Uint8Array(64);
    memory.set(question, 16);
    rig.applier.queries.run(memory, new Int32Array(memory.buffer), 16, question.length, room);
    const { bytes: queryBytes, length: queryLength, status: queryStatus } = rig.applier.queries;
    return [queryStatus, Buffer.from(queryBytes.slice(0, queryLength)).toString('latin1')];
  };
  assert.equal(ask(bytes(65, 66, 67), 100), [REPLY_OK, 'ABC']);
  assert.equal(ask(bytes(65, 66, 67), 2), [REPLY_TOO_LARGE, '']);
  assert.equal(ask(bytes(0xff), 100), [REPLY_QUERY_FAILED, 'no such question']);
  assert.equal(ask(bytes(0xff), 4), [REPLY_QUERY_FAILED, 'no s']);
  assert.is(rig.applier.digest, digest);
});

test.run();
