/** Three hellos: both ends agree, or both know why not. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { RULES_13, RULES_14 } from '../../../../src/base/rules.ts';
import { Handshake, type HandshakeFailure } from '../../../../src/transport/connection/handshake.ts';
import { type Expected, encodeHello, HELLO_BYTES, type Self } from '../../../../src/transport/connection/hello.ts';
import { ownMachine } from '../../../../src/transport/connection/machine-block.ts';
import { duplexPair, lineOver, type PairEnd } from '../../../support/duplex-pair.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/connection/handshake');

const identity = (nodeId: number, change: Partial<Self> = {}): Self => ({
  clusterId: 9,
  nodeId,
  incarnation: 100 + nodeId,
  bootCounter: 5,
  shards: 4,
  ...change,
});
const known = (nodeId: number): Expected | undefined =>
  nodeId >= 1 && nodeId <= 3 ? { nodeId, incarnation: 100 + nodeId, bootCounter: 5 } : undefined;

interface Side {
  done: string;
  failure: HandshakeFailure | undefined;
  handshake: Handshake | undefined;
}

interface Options {
  dialler?: Self;
  acceptor?: Self;
  dialled?: number;
  isNode?: (nodeId: number) => boolean;
  expect?: (nodeId: number) => Expected | undefined;
}

function side(): Side {
  return { done: '', failure: undefined, handshake: undefined };
}

function shake(options: Options = {}) {
  const [near, far] = duplexPair();
  const dialling = side();
  const accepting = side();
  const ports = (self: Self, at: Side) => ({
    self,
    expect: options.expect ?? known,
    onDone: (_line: unknown, hello: { nodeId: number; lane: number; linkNumber: number }) => {
      at.done = `node ${hello.nodeId} lane ${hello.lane} link ${hello.linkNumber}`;
    },
    onFailed: (failure: HandshakeFailure) => {
      at.failure = failure;
    },
  });
  accepting.handshake = new Handshake(lineOver(far, options.isNode), ports(options.acceptor ?? identity(2), accepting));
  dialling.handshake = new Handshake(lineOver(near), ports(options.dialler ?? identity(1), dialling), {
    nodeId: options.dialled ?? 2,
    lane: 1,
    linkNumber: 77,
  });
  return { near, far, dialling, accepting };
}

/** Both ends have come to a result. */
async function settled({ dialling, accepting }: ReturnType<typeof shake>): Promise<void> {
  const isOver = (at: Side): boolean => at.done !== '' || at.failure !== undefined;
  await until(() => isOver(dialling) && isOver(accepting));
}

test('two members agree on a stream of a link', async () => {
  const both = shake();
  await settled(both);
  assert.is(both.dialling.done, 'node 2 lane 1 link 77');
  assert.is(both.accepting.done, 'node 1 lane 1 link 77');
});

test('what follows the hellos is left to the channel', async () => {
  const both = shake();
  await settled(both);
  both.near.write('behind');
  await until(() => both.far.readableLength === 6);
  assert.is((both.far.read() as Buffer).toString(), 'behind');
});

const REFUSED: [string, Options, string][] = [
  ['wrongCluster', { dialler: identity(1, { clusterId: 8 }) }, 'acceptor'],
  ['shards', { dialler: identity(1, { shards: 5 }) }, 'acceptor'],
  ['oldBoot', { dialler: identity(1, { bootCounter: 4 }) }, 'acceptor'],
  ['wrongIncarnation', { dialler: identity(1, { incarnation: 3 }) }, 'acceptor'],
  ['notMember', { dialler: identity(9) }, 'acceptor'],
  ['wrongReceiver', { acceptor: identity(3) }, 'acceptor'],
  ['certificate', { isNode: () => false }, 'acceptor'],
  ['oldBoot', { acceptor: identity(2, { bootCounter: 1 }) }, 'dialler'],
  ['wrongIncarnation', { acceptor: identity(2, { incarnation: 1 }) }, 'dialler'],
];
for (const [reason, options, by] of REFUSED) {
  test(`${reason} is refused by the ${by}, and the other end learns it`, async () => {
    const both = shake(options);
    await settled(both);
    const own = by === 'acceptor' ? both.accepting : both.dialling;
    const other = by === 'acceptor' ? both.dialling : both.accepting;
    assert.is(own.failure?.reason, reason);
    assert.not.ok(own.failure?.isByPeer);
    assert.is(other.failure?.reason, reason);
    assert.ok(other.failure?.isByPeer);
    await until(() => both.near.destroyed && both.far.destroyed);
  });
}

test('a member with a new directory and another count is reported for its directory, whichever side connects', async () => {
  const lost = { incarnation: 7, shards: 1 };
  const [dialed, dialing] = [shake({ acceptor: identity(2, lost) }), shake({ dialler: identity(1, lost) })];
  await Promise.all([settled(dialed), settled(dialing)]);
  for (const { failure } of [dialed.dialling, dialing.accepting])
    assert.equal([failure?.reason, failure?.isByPeer], ['wrongIncarnation', false]);
  assert.match(dialed.accepting.failure?.detail ?? '', 'must rejoin');
});

test('the first nodes of a cluster are refused for their different counts', async () => {
  const expect = (nodeId: number): Expected => ({ nodeId, incarnation: 0, bootCounter: 0 });
  const both = shake({ acceptor: identity(2, { shards: 1 }), expect });
  await settled(both);
  assert.equal([both.dialling.failure?.reason, both.dialling.failure?.isByPeer], ['shards', true]);
});

const STAMPED = { stamp: { mark: 3, beat: 0, isVerified: true }, starts: [{ start: 5, mark: 3, beat: 0 }] };
/** Has seen a later start of node 1. */
const knowsBetter = (nodeId: number): Expected | undefined =>
  nodeId === 1 ? { nodeId, incarnation: 101, bootCounter: 6, mark: 9 } : known(nodeId);

test('a dialer whose disk was rolled back gets a response, learns of the rollback, and disconnects itself', async () => {
  const both = shake({ dialler: identity(1, STAMPED), acceptor: identity(2, STAMPED), expect: knowsBetter });
  await settled(both);
  assert.equal([both.dialling.failure?.reason, both.dialling.failure?.isByPeer], ['wentBack', false]);
  assert.equal(both.dialling.failure?.hello?.reported, { start: 6, mark: 9, beat: 0, directory: 101 });
});

test('a peer that answers with a lower counter than the one reported to it is refused', async () => {
  const claims = { ...STAMPED, starts: [{ start: 5, mark: 3, beat: 1 }] };
  const expect = (nodeId: number): Expected => ({
    ...(known(nodeId) as Expected),
    mark: 3,
    beat: nodeId === 1 ? 1 : 0,
  });
  const both = shake({ dialler: identity(1, claims), acceptor: identity(2, STAMPED), expect });
  await settled(both);
  assert.is(both.accepting.failure?.reason, 'oldBoot');
});

test('an unauthenticated peer cannot make a node believe that it was rolled back', async () => {
  const acceptor = identity(2, { ...STAMPED, bootCounter: 4 });
  const both = shake({ dialler: identity(1, STAMPED), acceptor, isNode: () => false });
  await settled(both);
  assert.is(both.accepting.failure?.reason, 'certificate');
});

/** What the acceptor makes of bytes that come from no dialler of ours. */
async function greet(bytes: Uint8Array): Promise<{ at: Side; near: PairEnd; far: PairEnd }> {
  const [near, far] = duplexPair();
  const at = side();
  near.on('error', () => {});
  near.resume();
  new Handshake(lineOver(far), {
    self: identity(2),
    expect: known,
    onDone: () => (at.done = 'done'),
    onFailed: (failure) => (at.failure = failure),
  });
  near.write(bytes);
  await until(() => at.failure !== undefined || at.done !== '');
  return { at, near, far };
}

test('HTTP is detected after four bytes, without waiting for more', async () => {
  const { at, far } = await greet(Buffer.from('GET '));
  assert.is(at.failure?.reason, 'notSynod');
  await until(() => far.destroyed);
});

test('a hello with a wrong checksum is refused', async () => {
  const bytes = encodeHello({ ...identity(1), step: 1, lane: 0, linkNumber: 1, receiverId: 2, refusal: undefined });
  bytes[HELLO_BYTES - 1] ^= 1;
  assert.is((await greet(bytes)).at.failure?.reason, 'checksum');
});

test('the third hello must name the same link as the first', async () => {
  const hello = { ...identity(1), lane: 0, linkNumber: 1, receiverId: 2, refusal: undefined };
  const first = encodeHello({ ...hello, step: 1 });
  const third = encodeHello({ ...hello, step: 3, linkNumber: 2 });
  assert.is((await greet(Buffer.concat([first, third]))).at.failure?.reason, 'malformed');
});

test('a hello out of sequence is rejected', async () => {
  const hello = { ...identity(1), lane: 0, linkNumber: 1, receiverId: 2, refusal: undefined };
  assert.is((await greet(encodeHello({ ...hello, step: 3 }))).at.failure?.reason, 'malformed');
});

test('a peer that disconnects mid-handshake is reported as a closed connection', async () => {
  const both = shake({ expect: known });
  both.near.destroy();
  await until(() => both.accepting.failure !== undefined);
  assert.is(both.accepting.failure?.reason, 'closed');
});

test('a cancelled handshake ends its connection and reports once', async () => {
  const [near, far] = duplexPair();
  near.resume();
  const failures: string[] = [];
  const handshake = new Handshake(lineOver(far), {
    self: identity(2),
    expect: known,
    onDone: () => assert.unreachable(),
    onFailed: ({ reason }) => failures.push(reason),
  });
  handshake.cancel('slow', '');
  handshake.cancel('slow', '');
  assert.equal(failures, ['slow']);
  assert.ok(far.destroyed);
  await until(() => near.destroyed);
});

/** Gives every hello that arrives at `end` the protocol level of another release. */
function hearLevel(end: PairEnd, level: number): void {
  const arrive = end.arrive.bind(end);
  end.arrive = (chunk, done) => {
    chunk[4 * 21 + 1] = level;
    chunk.writeInt32LE(crc32c(chunk, 0, HELLO_BYTES - 4, 0), HELLO_BYTES - 4);
    arrive(chunk, done);
  };
}

test('a peer that runs 0.12 is refused, and learns that the versions differ', async () => {
  const both = shake();
  hearLevel(both.far, 4);
  await settled(both);
  assert.equal([both.accepting.failure?.reason, both.dialling.failure?.reason], ['oldRelease', 'wireVersion']);
});

test('a peer that runs 0.14 is refused in either role, unless the rules of 0.14 have begun', async () => {
  const kv = { kind: 'kv', version: 0, activeVersion: 0, isInstalled: true, sortedOptionsHash: '' } as const;
  for (const activeRules of [RULES_13, RULES_14])
    for (const isDialler of [true, false]) {
      const announced = { machine: ownMachine({ ...kv, rules: RULES_14 + 1, activeRules }, () => {}) };
      const both = shake({ dialler: identity(1, announced), acceptor: identity(2, announced) });
      hearLevel(isDialler ? both.near : both.far, 6);
      const own = isDialler ? both.dialling : both.accepting;
      await until(() => own.done !== '' || own.failure !== undefined);
      if (activeRules === RULES_14) assert.is(own.failure, undefined);
      else assert.match(own.failure?.detail ?? '', 'has not begun the rules of that release');
    }
});

test.run();
