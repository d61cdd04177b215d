/** Every worker, group and link has memory of its own, of the size that its reader expects. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  ENTRY_CHUNKS,
  LOG_SEGMENT_BYTES,
  PEER_CONTROL_RING_BYTES,
  PEER_RING_BYTES,
} from '../../../../src/base/limits.ts';
import { validateNodeOptions, validateOptions } from '../../../../src/config/index.ts';
import { LocalLinks } from '../../../../src/coordinator/workers/local-links.ts';
import { SharedMemory } from '../../../../src/coordinator/workers/shared-memory.ts';
import {
  DOORBELL_WORDS,
  logEndIndexOf,
  RING_DATA_BYTES,
  STATUS_WORDS,
  WORKER_WORDS,
  workerWords,
} from '../../../../src/rings/layout.ts';

const WORKERS = 2;
const test = suite('shared-memory');

const make = (options: object): SharedMemory =>
  new SharedMemory(validateOptions({ directory: '/d', replicas: 3, shards: 4, ...options }), {
    ...{ logs: WORKERS, workers: WORKERS },
    ...{ nodeIds: [1, 2, 3], hosted: [0, 1, 2] },
  });

test('blocks, status and doorbell have the sizes of their layouts', () => {
  const memory = make({});
  assert.is(memory.clientDoorbell.byteLength, DOORBELL_WORDS * 4);
  assert.equal(
    memory.workers.map((row) => row.length),
    [WORKERS, WORKERS, WORKERS],
  );
  assert.equal(
    memory.status.map((row) => row.length),
    [4, 4, 4],
  );
  for (const row of memory.workers) for (const { block } of row) assert.is(block.byteLength, WORKER_WORDS * 4);
  for (const row of memory.status) for (const block of row) assert.is(block.byteLength, STATUS_WORDS * 4);
});

test('a durable log gets a tail cache, and an in-memory log gets its whole memory allowance', () => {
  const chunksOf = (memory: SharedMemory): number[] =>
    memory.workers.flatMap((row) => row.flatMap(({ logs }) => logs.map(({ chunks }) => chunks.length)));
  assert.equal(chunksOf(make({})), new Array(6).fill(ENTRY_CHUNKS));
  const volatile = make({ durability: 'memory', memoryLogBytes: 3 * LOG_SEGMENT_BYTES });
  assert.equal(chunksOf(volatile), new Array(6).fill(3));
  for (const row of volatile.workers) {
    for (const { logs } of row)
      for (const { chunks } of logs) for (const chunk of chunks) assert.is(chunk.byteLength, LOG_SEGMENT_BYTES);
  }
});

test('a worker with several logs has memory and a cache line of its control block for each', () => {
  const config = validateOptions({ directory: '/d', replicas: 1, shards: 8 });
  const [row] = new SharedMemory(config, { logs: 5, workers: 2, nodeIds: [1], hosted: [0] }).workers;
  assert.equal(
    row!.map(({ logs }) => logs.map(({ logNumber }) => logNumber)),
    [
      [0, 2, 4],
      [1, 3],
    ],
  );
  assert.equal(
    row!.map(({ block }) => block.byteLength),
    [workerWords(3) * 4, workerWords(2) * 4],
  );
});

test('each direction between two local replicas has two rings per worker, which connect workers with the same index', () => {
  const memory = make({});
  const seen = new Set<SharedArrayBuffer>();
  for (let worker = 0; worker < WORKERS; worker += 1) {
    for (const replica of [0, 1, 2]) {
      for (const { memberIndex, outboundBulk, outboundControl, ...link } of memory.peersOf(replica, worker)) {
        assert.is(outboundBulk.byteLength, RING_DATA_BYTES + PEER_RING_BYTES);
        assert.is(outboundControl.byteLength, RING_DATA_BYTES + PEER_CONTROL_RING_BYTES);
        const back = memory.peersOf(memberIndex, worker).find((other) => other.memberIndex === replica);
        assert.ok(back?.inboundBulk === outboundBulk && back.inboundControl === outboundControl);
        assert.ok(
          link.peerBlock === memory.workers[memberIndex][worker].block &&
            link.linkStatus === memory.innerLinks.statusOf(replica),
        );
        seen.add(outboundBulk).add(outboundControl);
      }
      assert.equal(memory.transportLinksOf(replica, worker), []);
    }
  }
  assert.is(seen.size, WORKERS * 6 * 2);
});

test('links to remote members end at the transport worker, and no ring is used twice', () => {
  const config = validateNodeOptions({ id: 2, members: '1@:7001,2@:7002,3@:7003', directory: '/d', shards: 3 });
  const memory = new SharedMemory(config, { logs: 3, workers: 2, nodeIds: [1, 2, 3], hosted: [1] });
  const rings = new Set<SharedArrayBuffer>();
  for (const worker of [0, 1]) {
    const links = memory.transportLinksOf(0, worker);
    assert.equal(
      links.map(({ memberIndex }) => memberIndex),
      [0, 2],
    );
    for (const [index, peer] of memory.peersOf(0, worker).entries()) {
      assert.ok(peer.peerBlock === memory.transportBlock && peer.linkStatus === memory.linkStatus);
      assert.is(peer.wakeKind, 'eventLoop');
      assert.is(peer.outboundBulk, links[index].outboundBulk);
      for (const ring of [peer.outboundBulk, peer.outboundControl, peer.inboundBulk, peer.inboundControl])
        rings.add(ring);
    }
  }
  assert.is(rings.size, 16);
});

test('the end position of each log is reported by replica and log number', () => {
  const memory = make({});
  const [{ block }] = memory.workers[1];
  new Float64Array(block)[logEndIndexOf(0)] = 2 ** 40;
  assert.equal(memory.logEnds()[1][0], 2 ** 40);
  assert.is(memory.logEnds()[0][0], 0);
});

test.run();

// Tests cutting and restoring links between the replicas of one process.
const localLinksTest = suite('coordinator/workers/local-links');

localLinksTest('cutting and restoring a link affects both ends', () => {
  const links = new LocalLinks([0, 1, 2]);
  links.set(0, 2, false);
  assert.equal(
    [0, 1, 2].map((replica) => links.cutFrom(replica)),
    [[2], [], [0]],
  );
  links.set(2, 0, true);
  assert.equal(links.cutFrom(0), []);
});

localLinksTest('a link from a replica to itself or to an unknown replica is rejected', () => {
  const links = new LocalLinks([0, 1, 2]);
  for (const [one, other] of [
    [1, 1],
    [0, 3],
    [-1, 0],
  ] as const)
    assert.throws(() => links.set(one, other, false), /There is no link between replicas/);
});

localLinksTest.run();
