import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { Configuration } from '../../../../src/paxos/configuration.ts';
import * as M from '../../../../src/paxos/message.ts';
import { Quorums } from '../../../../src/paxos/quorum.ts';
import { Replica } from '../../../../src/paxos/replica.ts';
import { ForkError, HistoryGuard } from '../../../../src/replica/group/history-guard.ts';
import { LogChain } from '../../../../src/replica/group/log-chain.ts';
import type { GroupObserver } from '../../../../src/replica/group/ports.ts';
import { decodeFrame, encodeFrame, FRAME_HEADER_BYTES } from '../../../../src/transport/frame.ts';
import { isValidFrame } from '../../../../src/transport/frame-validation.ts';
import type { Transport } from '../../../../src/transport/transport.ts';
import { message, TIMING } from '../../../support/core.ts';

const test = suite('replica/group/history-guard');

/** One of three members, whose log has one value per letter. It knows the values from slot `first` on. */
class Member {
  readonly chain = new LogChain();
  readonly clock = { ms: new Float64Array(1), read: () => {} };
  readonly warned: number[] = [];
  readonly sent: Int32Array[] = [];
  readonly #guard: HistoryGuard;
  readonly #self: number;
  readonly #epoch: number;

  constructor(self: number, log: string, { first = 0, voters = 0b111, epoch = 1 } = {}) {
    this.#self = self;
    this.#epoch = epoch;
    const { chain, clock } = this;
    chain.restart(first);
    for (let slot = first; slot < log.length; slot++) chain.note(slot, 8, log.charCodeAt(slot));
    chain.extend(log.length);
    const configuration = new Configuration(epoch, [1, 2, 3], self, new Quorums(3, undefined, undefined, voters));
    const replica = new Replica({ configuration, timing: TIMING, prng: new Prng(1), sameValue: () => true });
    const outWords = new Int32Array(32);
    const claim = (_to: number, size: number): number => outWords.fill(0).fill(size, 0, 1)[1];
    const transport = { outWords, claim, publish: () => this.sent.push(outWords.slice()) } as unknown as Transport;
    const observer = { onFork: (id: number) => this.warned.push(id) } as unknown as GroupObserver;
    this.#guard = new HistoryGuard({ groupId: 0, replica, chain, transport, clock, observer });
  }

  /** Returns a frame as this member sends it or, with `isBare`, without a hash. */
  frame(kind: number, isBare = false): Int32Array {
    const words = new Int32Array(32);
    const { end } = this.chain;
    words[0] = FRAME_HEADER_BYTES + (isBare ? 0 : this.#guard.trailerBytes(kind));
    // The forwarder leaves the watermark to the guard.
    const watermark = kind === M.FORWARD ? 0 : end;
    const fields = message(kind, { from: this.#self, commit: watermark, slot: watermark });
    encodeFrame(words, 0, 0, fields.fill(this.#epoch, M.M_EPOCH, M.M_EPOCH + 1));
    if (!isBare) this.#guard.stamp(words, 0);
    assert.ok(isValidFrame(words, 0, words[0], this.#self, 1));
    return words;
  }

  admits(words: Int32Array): boolean {
    const decoded = new Float64Array(M.MESSAGE_FIELDS);
    decodeFrame(words, 0, this.#self, decoded);
    return this.#guard.admits(decoded, words, 0);
  }

  /** Passes the frames that this member's guard has sent to `peer`. */
  deliver(peer: Member): void {
    for (const words of this.sent.splice(0)) assert.not(peer.admits(words));
  }
}

const isFork = (error: unknown): boolean => error instanceof ForkError;
const STAMPED = [
  ...[M.PREPARE, M.PROMISE, M.ACCEPT, M.ACCEPTED, M.HEARTBEAT, M.HEARTBEAT_REPLY, M.STATUS_QUERY, M.STATUS_REPLY],
  ...[M.FETCH, M.LEARNED, M.READ_INDEX, M.READ_INDEX_REPLY, M.TRANSFER, M.FORWARD],
];

test('T20: no vote, fetched value, read index or command passes between logs that differ in any earlier slot', () => {
  for (const kind of STAMPED) {
    assert.not(new Member(0, 'abcd').admits(new Member(1, 'xbc').frame(kind)), M.kindName(kind));
    assert.ok(new Member(0, 'abcd').admits(new Member(1, 'abc').frame(kind)), M.kindName(kind));
  }
});

test('commands from a longer log pass only if its further values are the ones that were accepted', () => {
  const behind = new Member(0, 'ab');
  const from = (log: string) => behind.admits(new Member(1, log).frame(M.FORWARD));
  assert.equal(['ab', 'abc', 'axc'].map(from), [true, false, false]);
  behind.chain.note(2, 8, 'c'.charCodeAt(0));
  assert.equal(['abc', 'abx', 'axc', 'abcd'].map(from), [true, false, false, false]);
  assert.equal([behind.warned, behind.sent], [[], []]);
});

test('the member that is behind is told, and then drops frames without a hash too', () => {
  const [ahead, behind] = [new Member(0, 'abcd'), new Member(1, 'ax')];
  assert.ok(behind.admits(ahead.frame(M.HEARTBEAT)));
  assert.not(ahead.admits(behind.frame(M.HEARTBEAT_REPLY)));
  ahead.deliver(behind);
  assert.not(behind.admits(ahead.frame(M.SNAPSHOT_OFFER)));
  assert.not(ahead.admits(behind.frame(M.FORWARD, true)));
  assert.equal([ahead.warned, behind.warned, ahead.sent, behind.sent], [[2], [1], [], []]);
});

test('a mismatch lasts while it is found again, and is forgotten once the peer was rebuilt', () => {
  const [ahead, behind] = [new Member(0, 'abcd'), new Member(1, 'ax')];
  ahead.admits(behind.frame(M.FETCH));
  for (let round = 0; round < 5; round++) {
    ahead.deliver(behind);
    for (const { clock } of [ahead, behind]) clock.ms[0] += 1500;
    assert.not(behind.admits(ahead.frame(M.HEARTBEAT)));
    behind.deliver(ahead);
  }
  ahead.clock.ms[0] += 2500;
  assert.ok(ahead.admits(new Member(1, '').frame(M.FETCH)));
  assert.not(ahead.admits(new Member(2, 'y').frame(M.FETCH)), 'a later fork of another member does not stop this one');
});

test('a member stops only once the voters that may agree with it are no quorum', () => {
  const odd = new Member(0, 'ax');
  odd.admits(new Member(1, 'ab').frame(M.STATUS_REPLY));
  assert.throws(() => odd.admits(new Member(2, 'ab').frame(M.STATUS_REPLY)), isFork);
});

test('standbys never stop their voter, but the voter stops them, and a later epoch stops an old sole voter', () => {
  const options = { voters: 0b001 };
  const voter = new Member(0, 'ab', options);
  for (const self of [1, 2]) {
    const standby = new Member(self, 'ax', options);
    voter.admits(standby.frame(M.HEARTBEAT_REPLY));
    assert.throws(() => voter.deliver(standby), isFork);
  }
  assert.throws(() => voter.admits(new Member(1, 'ax', { epoch: 2 }).frame(M.STATUS_REPLY)), isFork);
});

test('a frame without a hash is neither refused nor answered', () => {
  const member = new Member(0, 'abc');
  for (const kind of STAMPED) assert.ok(member.admits(new Member(1, 'ab').frame(kind, true)));
  assert.equal(member.sent, []);
});

test('equal logs raise no alarm wherever their chains start, and end up with one chain', async () => {
  const log = 'abcdefgh';
  const first = fc.nat(log.length);
  const steps = fc.array(fc.tuple(fc.nat(2), fc.nat(1), fc.constantFrom(...STAMPED)));
  await fc.assert(
    fc.property(fc.tuple(first, first, first), steps, (firsts, exchanges) => {
      const members = firsts.map((slot, self) => new Member(self, log, { first: slot }));
      for (const [from, hop, kind] of exchanges)
        assert.ok(members[(from + 1 + hop) % 3].admits(members[from].frame(kind)));
      for (const from of members) for (const to of members) assert.ok(to.admits(from.frame(M.HEARTBEAT)));
      for (const { chain } of members)
        assert.equal(chain.hashAt(8), new Member(0, log, { first: Math.min(...firsts) }).chain.hashAt(8));
    }),
  );
});

test('chains that start at different slots are compared as far as both reach', () => {
  assert.not(new Member(0, 'abcd').admits(new Member(1, 'abxd', { first: 1 }).frame(M.HEARTBEAT)));
  const later = new Member(1, 'abcx', { first: 2 });
  assert.not(later.admits(new Member(0, 'abcd').frame(M.HEARTBEAT)));
  assert.is(later.chain.origin, 2);
});

test.run();
