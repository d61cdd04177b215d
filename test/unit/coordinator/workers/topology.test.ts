/** Tests that groups, logs, workers and leaders are assigned deterministically. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ClusterOptions, validateOptions } from '../../../../src/config/index.ts';
import {
  groupsOfLog,
  hostingOf,
  logsOfWorker,
  preferredMember,
  routingOf,
  spreadMember,
  workerOfGroup,
  workersAsked,
} from '../../../../src/coordinator/workers/topology.ts';

const test = suite('coordinator/workers/topology');

test('workers and spread leaders are assigned round-robin', () => {
  assert.equal(
    [0, 1, 2, 3, 4].map((group) => workerOfGroup(group, { logs: 2, workers: 2 })),
    [0, 1, 0, 1, 0],
  );
  assert.equal(
    [0, 1, 2, 3, 4].map((group) => spreadMember(group, { nodeIds: [7, 8, 9] })),
    [0, 1, 2, 0, 1],
  );
});

test('preferred nodes lead shards round-robin, and the next one replaces a node that does not vote', () => {
  const leaders = (preferredNodes: number[], voters?: number[]) =>
    [0, 1, 2, 3].map((group) =>
      spreadMember(group, { nodeIds: [7, 8, 9], preferredNodes, ...(voters === undefined ? {} : { voters }) }),
    );
  assert.equal(leaders([9, 7]), [2, 0, 2, 0]);
  assert.equal(leaders([9, 7, 7], [1, 2]), [2, 2, 2, 2]);
  assert.equal(leaders([5], [1, 2]), [1, 2, 1, 2], 'nobody who is there');
});

test('a group stays in its log, and a worker hosts whole logs, however many workers there are', () => {
  const groups = Array.from({ length: 9 }, (_, group) => group);
  for (const logs of [1, 3, 4]) {
    const held = Array.from({ length: logs }, (_, log) => groupsOfLog(log, logs, groups.length));
    assert.equal(held.flat().sort(), groups);
    for (let workers = 1; workers <= logs; workers++) {
      const hosted = Array.from({ length: workers }, (_, worker) => logsOfWorker(worker, logs, workers));
      assert.equal(
        hosted.flat().sort(),
        Array.from({ length: logs }, (_, log) => log),
      );
      for (const [worker, numbers] of hosted.entries()) {
        assert.ok(numbers.length > 0);
        for (const log of numbers)
          for (const group of held[log]) assert.is(workerOfGroup(group, { logs, workers }), worker);
      }
    }
  }
});

// There are as many workers as requested, but at most one per log.

const config = (options: ClusterOptions) => validateOptions({ directory: '/d', shards: 6, ...options });

test('a volatile replica has a log per worker', () => {
  assert.equal(hostingOf(config({ workers: 4 }), 0), { logs: 4, workers: 4 });
  assert.equal(hostingOf(config({ workers: 6 }), 0), { logs: 6, workers: 6 });
  assert.is(workersAsked(config({ workers: 9 })), 6);
});

test('the number of logs is fixed: fewer workers host several each, and surplus workers cause a warning', () => {
  const warnings: object[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (fields: object) => warnings.push(fields) };
  assert.equal(hostingOf(config({ workers: 2, logger }), 3), { logs: 3, workers: 2 });
  assert.equal(hostingOf(config({ workers: 3, logger }), 3), { logs: 3, workers: 3 });
  assert.equal(warnings, []);
  assert.equal(hostingOf(config({ workers: 5, logger }), 3), { logs: 3, workers: 3 });
  assert.equal(warnings, [{ logs: 3, workers: 5 }]);
});

test('more workers than shards cause a warning with the remedy', () => {
  const texts: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (_: object, text: string) => texts.push(text) };
  assert.equal(hostingOf(config({ workers: 9, logger }), 0), { logs: 6, workers: 6 });
  assert.match(texts.join(), /^Only 6 of 9 workers can run.*raise shards/);
});

test('every machine that handles no kv commands gets a kv sidecar', () => {
  for (const [machine, isKvBeside] of [
    ['kv', false],
    ['audit', false],
    ['/own.js', true],
  ] as const)
    assert.equal(routingOf({ shards: 3, machine }, true), { shards: 3, byTag: true, isKvBeside });
});

test('the first voter is preferred for every shard, unless there are many', () => {
  const members = { nodeIds: [7, 8, 9], voters: [2, 1] };
  assert.equal(
    [4, 16, 17].map((shards) => preferredMember(2, shards, members)),
    [1, 1, 2],
  );
});

test.run();
