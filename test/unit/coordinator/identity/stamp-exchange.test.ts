/** Tests that stamps and exclusions are stored in a node's directory before its transport worker acts on them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StampExchange } from '../../../../src/coordinator/identity/stamp-exchange.ts';
import { ExcludedMembers } from '../../../../src/storage/datadir/excluded-members.ts';
import type { OpenedNodeDirectory } from '../../../../src/storage/datadir/node-metadata.ts';
import type { NodeFile, SeenPeer } from '../../../../src/storage/datadir/stored-formats.ts';
import type { TransportControl } from '../../../../src/transport/link/worker-protocol.ts';

const test = suite('coordinator/identity/stamp-exchange');

const SEEN = { kind: 'storeIdentity', memberIndex: 1, incarnation: 5, bootCounter: 3, mark: 9, beat: 0 } as const;

function setUp(failure = '', dataDir?: string) {
  const calls: string[] = [];
  let peer: SeenPeer = { incarnation: 0, boots: 0, mark: 0, beat: 0 };
  const note = (text: string): void => {
    calls.push(text);
    if (failure !== '') throw new Error(failure);
  };
  const directory = {
    dataDir,
    incarnation: 11,
    starts: [{ start: 2, mark: 4, beat: 1 }],
    isUnverified: false,
    hasLostState: false,
    unverifiedReason: 'the disk went back',
    peer: () => peer,
    notePeer: (id: number, seen: SeenPeer) => {
      note(`note ${id}`);
      peer = seen;
    },
    recordPeerCounter: (id: number, beat: number) => note(`beat ${id} ${beat}`),
    markRolledBack: (_told: unknown, by: number, isVerified: boolean) =>
      note(`refuted by ${by}${isVerified ? '' : ', in doubt'}`),
  } as unknown as OpenedNodeDirectory;
  const node = {
    links: [],
    status: () => ({ shards: [] }),
    warn: (text: string) => void calls.push(`warn ${text}`),
    tellTransport: (message: TransportControl) =>
      void calls.push(message.kind === 'stamps' ? `stamps${message.isAfterRollback ? ' anew' : ''}` : message.kind),
    restartWorkers: async () => void calls.push('begin anew'),
  };
  const stamps = new StampExchange(1, [1, 2], directory, node, []);
  return { stamps, calls, directory, node };
}

test('the new start of a peer is stored before its link proceeds, but a renewal is only noted', () => {
  const { stamps, calls } = setUp();
  stamps.onSeen(SEEN);
  stamps.onSeen({ ...SEEN, beat: 4 });
  assert.equal(calls, ['note 2', 'identityStored', 'beat 2 4', 'identityStored']);
});

test('a failure to store a stamp is logged, and does not block the link', () => {
  const { stamps, calls } = setUp('no space');
  stamps.onSeen(SEEN);
  const warning = 'warn Could not record the generation stamp of node 2 on disk: Error: no space';
  assert.equal(calls, ['note 2', warning, 'identityStored']);
});

test('a rollback is recorded, then all workers restart, and then links are allowed again', async () => {
  const { stamps, calls } = setUp();
  await stamps.onRollbackDetected({
    kind: 'rollbackDetected',
    memberIndex: 0,
    reported: { start: 3, mark: 1, beat: 0 },
    isVerified: true,
  });
  const warning = 'warn the disk went back. This node will catch up from the others before it votes.';
  assert.equal(calls, ['refuted by 1', warning, 'begin anew', 'stamps anew']);
});

test('the node stays disconnected if the rollback cannot be recorded', async () => {
  const { stamps, calls } = setUp('no space');
  await stamps.onRollbackDetected({
    kind: 'rollbackDetected',
    memberIndex: 0,
    reported: { start: 3, mark: 1, beat: 0 },
    isVerified: true,
  });
  assert.is(calls.length, 2);
  assert.match(calls[1], /stays disconnected/);
});

test('an excluded node logs that, and no later transport worker connects it', () => {
  const { stamps, calls } = setUp();
  assert.not(stamps.own.isShutOut);
  stamps.onGivenUp({ kind: 'excluded', memberIndex: 1 });
  assert.match(calls.join(), /is excluded from the cluster: node 2 went on without this node/);
  assert.ok(stamps.own.isShutOut);
});

test('after accept, a handshake counts once the peer has described the members', async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'synod-stamps-'));
  const node = { nodeId: 1, memberIds: [1, 2, 3], peers: { 3: { incarnation: 33 } } } as unknown as NodeFile;
  new ExcludedMembers(dataDir, 11).awaitPeers(node, [2, 3]);
  const { stamps, calls } = setUp('', dataDir);
  try {
    stamps.onHello({ kind: 'hello', memberIndex: 1, level: 3, incarnation: 22 } as never);
    stamps.excludeAbsent([1, 2, 3], () => true);
    assert.equal(stamps.exclusions, []);
    stamps.onExclusions(2, [], { voters: [1, 2, 3], others: [2, 3].map((id) => ({ id, incarnation: 11 * id })) });
    stamps.excludeAbsent([1, 2, 3], () => true);
    const excluded = stamps.exclusions.map(({ id, known }) => [id, known?.map((one) => one.id)]);
    assert.equal(excluded, [[3, [1, 2, 3]]]);
    assert.match(calls.join(), /Node 2 was named .* remains a member.*continues without node 3/);
  } finally {
    await stamps.close().catch(() => {});
    rmSync(dataDir, { recursive: true });
  }
});

test('absent members are reported only once the transport runs', () => {
  const timers: (() => void)[] = [];
  const real = globalThis.setInterval;
  globalThis.setInterval = ((call: () => void) => {
    timers.push(call);
    return { unref: () => {} };
  }) as never;
  try {
    const { stamps, calls, directory, node } = setUp();
    Object.assign(directory, { isUnverified: true });
    Object.assign(node, { links: [{ node: 2, state: 'down' }] });
    for (const call of timers) call();
    assert.equal(calls, []);
    stamps.startWarnings();
    for (const call of timers) call();
    assert.match(calls.join(), 'It is waiting for node 2 to start.');
  } finally {
    globalThis.setInterval = real;
  }
});

test.run();
