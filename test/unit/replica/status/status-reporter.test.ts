import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CANDIDATE, LEADER } from '../../../../src/paxos/replica-state.ts';
import { LogReporter, StartProgress, StatusObserver } from '../../../../src/replica/status/status-reporter.ts';
import {
  DOUBT_DISPUTED,
  DOUBT_NONE,
  LOG_FAILED,
  LOG_FULL,
  LOG_HEALTHY,
  LOG_SLOW,
} from '../../../../src/rings/layout.ts';
import { createStatusBlock, StatusReader, StatusWriter } from '../../../../src/rings/status-block.ts';

function make() {
  const block = createStatusBlock();
  const blamed: [number, number][] = [];
  let rung = 0;
  const observer = new StatusObserver(
    new StatusWriter(block),
    () => {
      rung += 1;
    },
    (member, slot) => blamed.push([member, slot]),
  );
  return { observer, reader: new StatusReader(block), blamed, rung: () => rung };
}

const test = suite('replica/status/status-reporter');

test('a role is published with its leadership serial and ballot, and the client is woken', () => {
  const { observer, reader, rung } = make();
  observer.onRole(CANDIDATE, 0, -1, 7);
  observer.onRole(LEADER, 1, 0, 9);
  assert.is(reader.ballot, 9);
  assert.equal([reader.role, reader.leadership, reader.leaderHint, reader.elections, rung()], [LEADER, 1, 0, 1, 2]);
});

test('watermarks and commands are shown', () => {
  const { observer, reader } = make();
  observer.onCommit(5, 77);
  observer.onApplied(4, 99, 1000);
  assert.equal([reader.commit, reader.ballot, reader.applied, reader.commands], [5, 77, 4, 1000]);
  assert.equal([reader.sampleApplied(), reader.sampledDigest], [4, 99]);
});

test('a dispute is reported without naming a member, and shown until a quorum agrees', () => {
  const { observer, reader, blamed, rung } = make();
  observer.onDispute(10);
  assert.equal([reader.doubt, blamed, rung()], [DOUBT_DISPUTED, [[-1, 10]], 1]);
  observer.onOutvoted(2, 10);
  observer.onConfirmed();
  assert.equal([reader.doubt, blamed.at(-1), rung()], [DOUBT_NONE, [2, 10], 2]);
});

// What status and operator hear of a log.

test('every log state appears in the status of each group, and is reported once with its log', () => {
  const blocks = [createStatusBlock(), createStatusBlock()];
  const said: string[] = [];
  const times = [100, 100.59];
  const clock = { ms: new Float64Array(1), read: () => void clock.ms.fill(times.shift() ?? 0) };
  const reporter = new LogReporter(
    blocks.map((block) => new StatusWriter(block)),
    'replica 1 (/data/log-0)',
    clock,
    (text) => said.push(text),
  );
  for (const state of [LOG_FULL, LOG_SLOW, LOG_FAILED, LOG_HEALTHY]) {
    reporter.onState(state, 'buffered');
    for (const block of blocks) assert.is(new StatusReader(block).logState, state);
  }
  reporter.onFlushStart();
  reporter.onFlush();
  for (const block of blocks) assert.is(new StatusReader(block).flushMs, 0.59);
  assert.is(said.length, 4);
  for (const text of said) assert.match(text, 'replica 1 (/data/log-0)');
  for (const [index, word] of ['no space', 'slower', 'failed', 'healthy again'].entries())
    assert.match(said[index], word);
  new StatusWriter(blocks[0]).clear();
  assert.is(new StatusReader(blocks[0]).logState, LOG_HEALTHY);
});

// Signs of life of a starting worker: regular, not many.

test('the first progress figure is reported at once, and later ones at intervals', () => {
  let now = 1000;
  const told: unknown[] = [];
  const progress = new StartProgress(
    (message) => told.push(message),
    () => now,
  );
  for (let step = 0; step <= 100; step++) {
    progress.report('log', step, 100);
    now += 10;
  }
  assert.equal(told.length, 6, 'one second, every 200 ms');
  assert.equal(told[0], { kind: 'progress', what: 'log', bytes: 0, total: 100 });
  assert.equal(told[1], { kind: 'progress', what: 'log', bytes: 20, total: 100 });
});

test('a slow start that reads nothing still reports progress', () => {
  let now = 1000;
  const told: unknown[] = [];
  const progress = new StartProgress(
    (message) => told.push(message),
    () => now,
  );
  for (let group = 0; group < 50; group++) {
    progress.goOn();
    now += 10;
  }
  assert.equal(told, [{ kind: 'starting' }, { kind: 'starting' }]);
});

test('reported progress never exceeds the total', () => {
  const progress = new StartProgress(() => {});
  assert.throws(() => progress.report('snapshot', 2, 1), /between 0 and the total/);
});

test('the report of a failed log says who must act', () => {
  const said: string[] = [];
  const reporter = new LogReporter([], 'replica 1', { ms: new Float64Array(1), read: () => {} }, (text) =>
    said.push(text),
  );
  for (const device of ['direct', 'buffered']) reporter.onState(LOG_FAILED, device);
  assert.match(said[0], /restarts and recovers/);
  assert.match(said[1], /restart this process/);
});

test.run();
