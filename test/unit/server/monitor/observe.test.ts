import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { ClusterStatus, NodeStatus } from '../../../../src/api/status/status.ts';
import { describeCredentials, observeCluster, observeNode } from '../../../../src/server/monitor/observe.ts';

const EXTRAS = { calls: { rate: 5, readRate: 4, inFlight: 3 }, p50: 1, p99: 2, lost: null, free: 7 };

const worker = (changes: object): object => ({
  ...{ replica: 0, worker: 0, isUp: true, restarts: 0, device: 'direct', durable: true, log: 'sound' },
  ...{ flushMs: 1, logBytes: 10, logKeptBytes: 5 },
  ...changes,
});
const part = (changes: object): object => ({
  ...{ role: 'follower', commitWatermark: 10, appliedWatermark: 10, commands: 4, snapshot: { ageMs: -1 } },
  ...changes,
});

const memory = { usedBytes: 0, limitBytes: 0, isFull: false };

const test = suite('server/monitor/observe');

test('a cluster has a row per replica: its workers together, and how far it lags', () => {
  const status = {
    shards: [
      { leader: 1, replicas: [part({ appliedWatermark: 7 }), part({ role: 'leader', snapshot: { ageMs: 50 } })] },
      { leader: -1, replicas: [part({ role: 'rejoining' }), part({ commands: 6, snapshot: { ageMs: 90 } })] },
    ],
    workers: [
      worker({ replica: 1, worker: 1, device: 'unknown', durable: false }),
      worker({}),
      worker({ worker: 1, log: 'full', flushMs: 9, restarts: 2 }),
      worker({ replica: 1, isUp: false }),
    ],
    memory,
  } as unknown as ClusterStatus;
  const { nodes, leaders, commands, device, durable, calls } = observeCluster(status, EXTRAS);
  assert.equal([leaders, commands, device, durable, calls], ['1-', 10, 'direct', true, EXTRAS.calls]);
  const [first, second] = nodes;
  assert.equal([first?.state, first?.log, first?.votes, first?.behind, first?.flushMs], ['up', 'full', false, 3, 9]);
  assert.equal([first?.restarts, first?.logBytes, first?.kept, first?.snapshotAgeMs], [2, 20, 10, null]);
  assert.equal([second?.state, second?.snapshotAgeMs, second?.free], ['starting', 90, 7]);
});

test("the process has at least its shards' memory, and a plain state has none by shard", () => {
  const shards = [1, 2].map(() => ({ leader: 0, replicas: [part({ keys: 0, stateBytes: 100 })] }));
  const memoryOf = (kind: string) =>
    observeCluster({ shards, workers: [worker({})], memory, machine: { kind } } as unknown as ClusterStatus, EXTRAS)
      .memory;
  assert.equal([memoryOf('store')?.usedBytes, memoryOf('store')?.shards?.[0]], [200, [0, 100]]);
  assert.equal(memoryOf('plain')?.shards?.[0], [null, null]);
});

test('stage latencies combine the leading workers: the mean of their medians and the worst p99', () => {
  const timed = (p50Ms: number, p99Ms: number): object => ({ stages: [{ stage: 'log', timed: 1, p50Ms, p99Ms }] });
  const workers = [
    worker(timed(1, 9)),
    worker({ ...timed(3, 5), worker: 1 }),
    worker({ ...timed(80, 90), replica: 1 }),
  ];
  const stagesOf = (leader: number) =>
    observeCluster({ shards: [{ leader, replicas: [part({})] }], workers, memory } as unknown as ClusterStatus, EXTRAS)
      .stages;
  assert.equal([stagesOf(0), stagesOf(1), stagesOf(-1)], [[[2, 9]], [[80, 90]], null]);
});

const NODE = {
  id: 5,
  shards: [
    { leader: 9, ...part({}) },
    { leader: 0, ...part({}) },
  ],
  workers: [worker({})],
  links: [
    { node: 2, state: 'up' },
    { node: 9, state: 'down' },
  ],
  memory,
} as unknown as NodeStatus;

test('a node reports its own state and the peers that it has no link to', () => {
  const { nodes, leaders } = observeNode(NODE, [2, 5, 9], [], { address: '10.0.0.5:7101' }, EXTRAS);
  assert.is(leaders, '2-');
  assert.equal(
    nodes.map(({ name, state, isHeard }) => `${name} ${state} ${isHeard}`),
    ['node 2 up false', 'node 5 up true', 'node 9 down false'],
  );
  assert.equal([nodes[1]?.unlinked, nodes[1]?.address], [[2], '10.0.0.5:7101']);
});

test('the rows of peers come from their reports, and a peer that others can reach is up', () => {
  const told = [{ member: { log: 'full', behind: 4, isHeard: true }, unlinked: [5, 77] } as const];
  const { nodes } = observeNode(NODE, [2, 5, 9], told, {}, EXTRAS, {
    isSeen: (id) => id === 9,
    isConnecting: () => false,
    isYoung: false,
  });
  assert.equal([nodes[0]?.log, nodes[0]?.behind, nodes[0]?.unlinked], ['full', 4, [1]]);
  assert.equal([nodes[2]?.state, nodes[2]?.isHeard, nodes[2]?.behind], ['up', false, null]);
});

test('a member names what ends first, unless that is its certificate, and the files that it cannot use', () => {
  assert.equal(describeCredentials({ expiry: undefined, unusableFiles: [] }), { certificateEnd: null });
  assert.equal(describeCredentials({ expiry: { part: 'certificate', at: 5 }, unusableFiles: [] }), {
    certificateEnd: 5,
  });
  assert.equal(describeCredentials({ expiry: { part: 'authority', at: 5 }, unusableFiles: ['a.pem'] }), {
    certificateEnd: 5,
    endingPart: 'authority',
    unusableFiles: ['a.pem'],
  });
});

test('a node reports that it was removed, and why a peer was refused', () => {
  const observe = (changes: object) => observeNode({ ...NODE, ...changes }, [2, 5, 9], [], {}, EXTRAS);
  assert.equal([observe({ removed: [4] }).isRemoved, observe({ removed: [5] }).isRemoved], [false, true]);
  const links = [
    { node: 2, state: 'down', reason: 'unreachable' },
    { node: 9, state: 'down', reason: 'shards' },
  ];
  assert.equal(
    observe({ links }).nodes.map(({ refusal }) => refusal),
    [undefined, undefined, 'the shard counts differ'],
  );
});

test.run();
