/** The links of a node: who dials, when again, who is let in, what is remembered. Two managers over in-memory lines, on a clock of the test. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Resolution, Resolve } from '../../../../src/api/net/name-lookup.ts';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { HANDSHAKE_MS_MAX, PING_MS, RECONNECT_MS_MAX, SILENT_MS_MAX } from '../../../../src/base/limits.ts';
import { makePortableBulk } from '../../../../src/platform/memory/bulk-copy.ts';
import type { Dial, DialEvents } from '../../../../src/transport/connection/dialer.ts';
import { Handshake } from '../../../../src/transport/connection/handshake.ts';
import type { Self } from '../../../../src/transport/connection/hello.ts';
import { probeNode, sendSignOfLife } from '../../../../src/transport/connection/probe.ts';
import { LinkManager } from '../../../../src/transport/link/manager.ts';
import { createLinkStatus, readLinkStatus, STRANGERS_LINE } from '../../../../src/transport/link-status.ts';
import { duplexPair, lineOver, type PairEnd } from '../../../support/duplex-pair.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/link/manager');

/** A network of managers; each has the member index of its place. */
class Net {
  ms = 10_000;
  readonly managers: LinkManager[] = [];
  readonly status: SharedArrayBuffer[] = [];
  readonly log: string[][] = [];
  readonly streams: PairEnd[] = [];
  dials = 0;
  life = 1;
  resolve: Resolve | undefined;
  /** The network swallows connections, or refuses them. */
  mode: 'open' | 'refuse' | 'hang' = 'open';

  add(change: Partial<Self> = {}, peers = 2): LinkManager {
    const own = this.managers.length;
    const status = createLinkStatus();
    const log: string[] = [];
    const self = { clusterId: 1, nodeId: own + 1, incarnation: 50 + own, bootCounter: 3, shards: 1, ...change };
    const manager: LinkManager = new LinkManager({
      self,
      peers: Array.from({ length: peers }, (_, member) => ({
        memberIndex: member,
        nodeId: member + 1,
        incarnation: 0,
        bootCounter: 0,
        host: 'there',
        port: member,
        workers: [],
      })).filter(({ memberIndex }) => memberIndex !== own),
      linkStatus: status,
      bulk: makePortableBulk(crc32c),
      dial: ({ port }, events) => this.#dial(port, events),
      resolve: this.resolve,
      upgraders: [],
      seed: own,
      workerRun: this.life,
      now: () => this.ms,
      wake: () => {},
      reports: {
        onLink: (member, isUp, _kind, reason) => log.push(`${isUp ? 'up' : 'down'} ${member} ${reason}`.trim()),
        onRefusal: ({ memberIndex, isByPeer, reason }) =>
          log.push(`refused ${memberIndex} ${isByPeer ? 'by peer' : 'by us'} ${reason}`),
        onPeerHello: () => {},
        onSeen: (member, incarnation, boot, mark, beat) =>
          log.push(`seen ${member} ${incarnation} ${boot}${mark > 0 ? ` ${mark} ${beat}` : ''}`),
        onGivenUp: (member) => log.push(`given up by ${member}`),
        onRollbackDetected: (member, { start, mark, beat }, isVerified) =>
          log.push(`went back: ${member} saw ${start} ${mark} ${beat}${isVerified ? '' : ', in doubt'}`),
      },
    });
    this.managers.push(manager);
    this.status.push(status);
    this.log.push(log);
    return manager;
  }

  #dial(target: number, events: DialEvents): () => void {
    this.dials += 1;
    if (this.mode === 'hang') return () => {};
    const [near, far] = duplexPair();
    this.streams.push(near);
    const { mode } = this;
    setImmediate(() => {
      if (mode === 'refuse') events.onFailed('unreachable', 'ECONNREFUSED');
      else {
        this.managers[target]?.accept(lineOver(far), () => {});
        events.onLine(lineOver(near));
      }
    });
    return () => near.destroy();
  }

  /** Lets time pass, housekeeping as often as the agent does it. */
  pass(ms: number): void {
    for (const end = this.ms + ms; this.ms < end;) {
      this.ms += 50;
      for (const manager of this.managers) manager.housekeep(this.ms);
    }
  }

  link(own: number, member: number) {
    return readLinkStatus(this.status[own] as SharedArrayBuffer, member);
  }

  isUp(): boolean {
    return this.link(0, 1).state === 'up' && this.link(1, 0).state === 'up';
  }
}

/** The test plays node `from`, and opens one lane to the manager of node `to`. */
function greet(manager: LinkManager, from: number, to: number, lane: number, onDone = () => {}): PairEnd {
  const [near, far] = duplexPair();
  const self = { clusterId: 1, nodeId: from, incarnation: 49 + from, bootCounter: 3, shards: 1 };
  const expect = (nodeId: number) => ({ nodeId, incarnation: 0, bootCounter: 0 });
  manager.accept(lineOver(far), () => {});
  new Handshake(lineOver(near), { self, expect, onDone, onFailed: () => {} }, { nodeId: to, lane, linkNumber: 4 });
  return near;
}

/** Two nodes whose link is up. */
async function linked(): Promise<Net> {
  const net = new Net();
  net.add();
  net.add();
  net.pass(50);
  await until(() => net.isUp());
  return net;
}

test('the node with the lower id dials both streams once, and both ends see each other', async () => {
  const net = await linked();
  assert.is(net.dials, 2);
  net.pass(1000);
  assert.is(net.dials, 2);
  assert.equal(net.log[0]?.sort(), ['seen 1 51 3', 'up 1']);
  assert.equal(net.log[1]?.sort(), ['seen 0 50 3', 'up 0']);
  assert.is(net.link(0, 1).linkNumber, net.link(1, 0).linkNumber);
});

test('the deadline of a handshake starts after the lookup, and the stand-in gets resolved addresses', async () => {
  const net = new Net();
  const lookups: ((found: Resolution) => void)[] = [];
  net.resolve = () => new Promise((resolve) => lookups.push(resolve));
  net.add();
  net.add();
  net.pass(2 * HANDSHAKE_MS_MAX);
  assert.equal([lookups.length, net.dials], [1, 0]);
  lookups.shift()?.({ addresses: [], error: 'EAI_AGAIN' });
  await until(() => net.link(0, 1).state === 'down');
  assert.is(net.link(0, 1).reason, 'unreachable');
  net.pass(2 * HANDSHAKE_MS_MAX);
  const addresses = [{ address: '127.0.0.1', family: 4 }];
  lookups.shift()?.({ addresses });
  await until(() => net.dials === 2);
  net.pass(50);
  await until(() => net.isUp());
  assert.not.match(net.log[0].join(), 'refused');

  const acceptor = net.managers[1];
  assert.equal(acceptor.linked.targets, []);
  net.pass(50);
  for (const answer of lookups) answer({ addresses });
  await until(() => acceptor.linked.targets.length > 0);
  assert.equal(acceptor.linked.targets, [{ nodeId: 1, host: 'there', port: 0, addresses }]);
});

test('a manager that closes during a lookup does not dial', async () => {
  const net = new Net();
  net.resolve = async () => ({ addresses: [{ address: '127.0.0.1', family: 4 }] });
  const manager = net.add();
  net.pass(50);
  manager.close();
  await until(() => net.link(0, 1).state === 'down');
  assert.is(net.dials, 0);
});

test('a lost connection is re-established under a new number', async () => {
  const net = await linked();
  const before = net.link(0, 1).linkNumber;
  net.streams[0].destroy();
  await until(() => net.link(0, 1).state === 'down' && net.link(1, 0).state === 'down');
  net.pass(200);
  await until(() => net.isUp());
  assert.is.not(net.link(0, 1).linkNumber, before);
  assert.is(net.link(1, 0).connects, 2);
});

test('an absent peer is redialed with backoff', async () => {
  const net = new Net();
  net.mode = 'refuse';
  net.add();
  net.add();
  for (let i = 0; i < 40; i++) {
    net.pass(250);
    await until(() => net.link(0, 1).state === 'down');
  }
  const before = net.dials;
  for (let i = 0; i < 40; i++) {
    net.pass(250);
    await until(() => net.link(0, 1).state === 'down');
  }
  const perSecond = (net.dials - before) / 2 / 10;
  assert.ok(perSecond >= 1000 / RECONNECT_MS_MAX - 0.3 && perSecond <= 2.1, `${perSecond} attempts per second`);
  assert.is(net.log[0]?.length, 0, 'an absent peer is no refusal');
});

test('an unanswered dial attempt times out', async () => {
  const net = new Net();
  net.mode = 'hang';
  net.add();
  net.add();
  net.pass(50);
  assert.is(net.link(0, 1).state, 'connecting');
  net.pass(HANDSHAKE_MS_MAX + 50);
  assert.is(net.link(0, 1).reason, 'slow');
  net.mode = 'open';
  net.pass(HANDSHAKE_MS_MAX + 200);
  await until(() => net.isUp());
});

test('a silent connection times out', async () => {
  const net = new Net();
  net.add();
  net.add();
  const [near, far] = duplexPair();
  let isReleased = false;
  net.managers[1].accept(lineOver(far), () => {
    isReleased = true;
  });
  net.managers[1].housekeep(net.ms + HANDSHAKE_MS_MAX);
  assert.not.ok(far.destroyed);
  net.managers[1].housekeep(net.ms + HANDSHAKE_MS_MAX + 1);
  assert.ok(far.destroyed && isReleased);
  assert.is(net.link(1, STRANGERS_LINE).reason, 'slow');
  near.destroy();
});

test('a connection with only one of its two sockets times out', async () => {
  const net = new Net();
  net.add();
  const manager = net.add();
  let isDone = false;
  const near = greet(manager, 1, 2, 1, () => (isDone = true));
  await until(() => isDone && net.log[1].includes('seen 0 50 3'));
  near.resume();
  net.ms += HANDSHAKE_MS_MAX + 1;
  manager.housekeep(net.ms);
  await until(() => near.destroyed);
  assert.is(net.link(1, 0).reason, 'slow');
  assert.is(net.link(1, 0).state, 'down');
});

test('one-way silence is detected by the receiver and reported to the sender', async () => {
  const net = await linked();
  for (const stream of net.streams) stream.isHeld = true;
  net.pass(SILENT_MS_MAX + PING_MS);
  assert.is(net.link(1, 0).state, 'down');
  assert.is(net.link(1, 0).reason, 'silent');
  assert.ok(net.log[1].includes('down 0 silent'));
  await until(() => net.link(0, 1).state !== 'up');
});

for (const [name, change, state] of [
  ['a sign of life keeps a silent link up', {}, 'up'],
  ['a sign of life from another start does not', { bootCounter: 4 }, 'down'],
  ['a sign of life from another directory does not', { incarnation: 7 }, 'down'],
  ['a sign of life from another cluster does not', { clusterId: 2 }, 'down'],
  ['an ordinary probe does not', undefined, 'down'],
] as const) {
  test(name, async () => {
    const net = await linked();
    const [blocked, peer] = net.managers;
    const { self, targets } = blocked.linked;
    for (const stream of net.streams) stream.isHeld = true;
    for (let ms = 0; ms < 2 * SILENT_MS_MAX; ms += PING_MS) {
      const [near, far] = duplexPair();
      await new Promise<void>((answered) => {
        const dial: Dial = (_target, events) => {
          peer.accept(lineOver(far), answered);
          events.onLine(lineOver(near));
          return () => {};
        };
        if (change === undefined) void probeNode(dial, targets[0], self, HANDSHAKE_MS_MAX).catch(() => {});
        else sendSignOfLife(dial, targets[0], { ...self, ...change }, HANDSHAKE_MS_MAX);
      });
      net.ms += PING_MS;
      peer.housekeep(net.ms);
    }
    assert.is(net.link(1, 0).state, state);
  });
}

test('a node that was stalled itself restarts its idle timeouts', async () => {
  const net = await linked();
  net.ms += 10 * SILENT_MS_MAX;
  net.managers[0].housekeep(net.ms);
  net.managers[1].housekeep(net.ms);
  assert.ok(net.isUp());
});

test('link numbers differ across node restarts and worker restarts', async () => {
  const numbers = new Set<number>();
  for (const [bootCounter, life] of [
    [1, 1],
    [2, 1],
    [2, 2],
  ] as const) {
    const net = new Net();
    net.life = life;
    net.add({ bootCounter });
    net.add();
    net.pass(50);
    await until(() => net.isUp());
    numbers.add(net.link(0, 1).linkNumber);
  }
  assert.is(numbers.size, 3);
});

test('nodes of different clusters refuse each other, and both say so', async () => {
  const net = new Net();
  net.add();
  net.add({ clusterId: 2 });
  net.pass(50);
  await until(() => net.log[0].length > 0 && net.log[1].length > 0);
  assert.equal(net.log[1], ['refused 0 by us wrongCluster']);
  assert.equal(net.log[0], ['refused 1 by peer wrongCluster']);
  assert.is(net.link(0, 1).refusals, 1, 'the first refusal ends the attempt');
});

test('an old copy of a directory is refused once its newer boot counter was seen', async () => {
  const net = await linked();
  net.managers[0].close();
  await until(() => net.link(1, 0).state === 'down');
  const again = new Net();
  again.ms = net.ms;
  const old = again.add({ bootCounter: 2 });
  again.managers[1] = net.managers[1];
  old.housekeep(again.ms + 50);
  await until(() => again.log[0].length > 0);
  assert.ok(again.log[0].includes('refused 1 by peer oldBoot'));
  assert.ok(net.log[1].includes('refused 0 by us oldBoot'));
});

test('the first incarnation seen of a peer is the accepted one', async () => {
  const net = await linked();
  net.managers[0].close();
  const again = new Net();
  const other = again.add({ incarnation: 999, bootCounter: 9 });
  again.managers[1] = net.managers[1];
  other.housekeep(again.ms + 50);
  await until(() => again.log[0].length > 0);
  assert.ok(again.log[0].includes('refused 1 by peer wrongIncarnation'));
});

test('a restarted peer takes the place of its earlier connection at once', async () => {
  const net = await linked();
  const again = new Net();
  const restarted = again.add({ bootCounter: 4 });
  again.managers[1] = net.managers[1];
  restarted.housekeep(again.ms + 50);
  await until(() => again.link(0, 1).state === 'up' && net.link(1, 0).connects === 2);
  assert.ok(net.log[1].includes('down 0 replaced'));
  assert.ok(net.log[1].includes('seen 0 50 4'));
});

/** What a node of this release shows and remembers in start 3. */
const stamped = (mark: number, beat = 0, isVerified = true): Partial<Self> => ({
  stamp: { mark, beat, isVerified },
  starts: [{ start: 3, mark, beat }],
});

test("a link waits until the peer's start stamp is stored", async () => {
  const net = new Net();
  net.add(stamped(10));
  net.add(stamped(11, 4));
  net.pass(50);
  await until(() => net.log[0].length > 0 && net.log[1].length > 0);
  assert.equal(net.log, [['seen 1 51 3 11 4'], ['seen 0 50 3 10 0']]);
  net.managers[0].admission.kept(1, 11);
  net.managers[1].admission.kept(0, 10);
  await until(() => net.isUp());
  assert.is(net.dials, 2);
  net.managers[1].renewStamp({ starts: [{ start: 3, mark: 11, beat: 5 }], isVerified: true });
  await until(() => net.log[0].includes('seen 1 51 3 11 5'));
});

for (const renewer of [0, 1]) {
  test(`node ${renewer + 1} is not taken for an old copy if it renews its stamp between the hellos of its two streams`, async () => {
    const net = new Net();
    net.add(stamped(10));
    net.add(stamped(11));
    net.pass(50);
    // The network delays the last hello that the renewer sends on the first stream.
    const [slow, fast] = net.streams.map((near) => (renewer === 0 ? near : (near.other as PairEnd)));
    const [slowAnswer, fastAnswer] = net.streams.map((near) => near.other as PairEnd);
    slowAnswer.isHeld = true;
    (renewer === 0 ? fastAnswer : net.streams[1]).isHeld = true;
    await until(() => slowAnswer.writableLength > 0);
    slow.isHeld = true;
    if (renewer === 0) slowAnswer.letGo();
    await until(() => slow.writableLength > 0);
    net.managers[renewer].renewStamp({ starts: [{ start: 3, mark: 10 + renewer, beat: 1 }], isVerified: true });
    for (const end of [fast, fast.other]) end?.letGo();
    const newest = `seen ${renewer} ${50 + renewer} 3 ${10 + renewer} 1`;
    await until(() => net.log[1 - renewer].includes(newest));
    slow.letGo();
    net.managers[0].admission.kept(1, 11);
    net.managers[1].admission.kept(0, 10);
    await until(() => net.isUp() || net.log[1 - renewer].length > 1);
    assert.equal(net.log[1 - renewer], [newest, `up ${renewer}`]);
  });
}

test('a node that learns of its own rollback stays disconnected until it restarts with a later stamp', async () => {
  const net = new Net();
  net.add(stamped(10));
  net.add(stamped(11, 4));
  net.pass(50);
  await until(() => net.log[1].length > 0);
  const again = new Net();
  again.ms = net.ms;
  const back = again.add(stamped(12));
  again.managers[1] = net.managers[1];
  back.housekeep(again.ms + 50);
  await until(() => again.log[0].length > 0);
  assert.equal(again.log[0], ['went back: 1 saw 3 10 0']);
  const starts = [
    { start: 3, mark: 10, beat: 0 },
    { start: 4, mark: 13, beat: 0 },
  ];
  back.renewStamp({ starts, isVerified: false }, true);
  back.housekeep(again.ms + 100);
  await until(() => net.log[1].includes('seen 0 50 4 13 0'));
});

test('every connection is re-established at once after a renewal', async () => {
  const net = await linked();
  net.managers[1].renew();
  await until(() => net.link(0, 1).state === 'down');
  assert.is(net.link(0, 1).reason, 'reloaded');
  net.pass(100);
  await until(() => net.isUp());
});

test('a member is dialed at its current address', async () => {
  const net = new Net();
  net.add({}, 3);
  net.add({}, 3);
  net.managers[0].readdress(1, 'elsewhere', 9);
  net.pass(50);
  assert.is(net.link(0, 1).state, 'connecting');
  net.managers[0].readdress(1, 'there', 1);
  assert.is(net.link(0, 1).state, 'connecting');
});

test('dialing an unreachable member alternates between its last address and the configured one', async () => {
  const net = new Net();
  net.add();
  net.add();
  const [manager] = net.managers;
  // Nobody listens at the first address.
  manager?.add({
    ...{ memberIndex: 1, nodeId: 2, incarnation: 0, bootCounter: 0, host: 'gone', port: 9, workers: [] },
    elsewhere: { host: 'there', port: 1 },
  });
  net.mode = 'refuse';
  net.pass(50);
  await until(() => net.link(0, 1).state === 'down');
  net.mode = 'open';
  net.pass(RECONNECT_MS_MAX);
  await until(() => net.isUp());
});

test('a closed manager accepts no connections and notifies its peers', async () => {
  const net = await linked();
  net.managers[1].close();
  await until(() => net.link(0, 1).state === 'down');
  assert.is(net.link(0, 1).reason, 'stopping');
  const [near, far] = duplexPair();
  net.managers[1].accept(lineOver(far), () => {});
  assert.ok(far.destroyed);
  near.destroy();
});

test('a failed dial does not close a connection that the member has made meanwhile', async () => {
  const net = new Net();
  net.mode = 'hang';
  const manager = net.add();
  net.pass(50);
  for (const lane of [0, 1]) greet(manager, 2, 1, lane);
  await until(() => net.link(0, 1).state === 'up');
  net.ms += HANDSHAKE_MS_MAX + 1;
  manager.housekeep(net.ms);
  assert.is(net.link(0, 1).state, 'up');
});

test.run();
