/** The deadline of a pause, and the attempts that follow a failed one. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { AboutCluster } from '../../../src/coordinator/membership/description.ts';
import { Retries } from '../../../src/resharding/nodes/retries.ts';
import { Pause, STALL_MS } from '../../../src/resharding/pause.ts';

const test = suite('resharding/pause');
let now = 0;
test.before.each(() => {
  now = 0;
  performance.now = () => now;
});
test.after.each(() => void Reflect.deleteProperty(performance, 'now'));

test('new progress of any member moves the default deadline, until that has passed', () => {
  const pause = new Pause();
  pause.limit(undefined);
  const after = (ms: number, member: number, count: number): number => {
    now += ms;
    pause.noteProgress(member, count);
    return pause.deadline - STALL_MS;
  };
  assert.equal(
    [after(15_000, 1, 5), after(15_000, 2, 1), after(1000, 1, 5), after(1000, 1, 2)],
    [15_000, 30_000, 30_000, 30_000],
  );
  assert.equal([after(STALL_MS, 1, 6), pause.isOverdue], [30_000, true]);
  pause.abort();
});

test('maxPauseMs is a total limit, which ends when the node has prepared', () => {
  const pause = new Pause();
  pause.limit(500);
  pause.enter('moving');
  pause.noteProgress(1, 1);
  assert.is(pause.deadline, 500);
  pause.enter('prepared');
  now = 60_000;
  assert.not(pause.isOverdue);
});

test('after a deadline, the next attempt waits until the awaited member has restarted or is removed', () => {
  const members = (...runs: number[]) =>
    runs.map((run, at) => ({ id: at + 2, about: { wish: { run } } as AboutCluster }));
  for (const remedy of [members(1, 2), members(1)]) {
    const retries = new Retries(1, undefined);
    retries.observe(members(1, 1));
    retries.note({ kind: 'overdue', stalledBy: [3], isOwn: false, detail: 'waiting' });
    now += 3_600_000;
    retries.observe(members(2, 1));
    assert.match(String(retries.obstacle), 'the restart of node 3');
    retries.observe(remedy);
    assert.is(retries.obstacle, undefined);
  }
});

test('a node whose own step was too slow names the setting, and waits for its restart', () => {
  const retries = new Retries(1, undefined);
  assert.match(
    retries.note({ kind: 'overdue', stalledBy: [], isOwn: true, detail: 'reading' }),
    /exportByKey.*maxPauseMs.*restart this node/,
  );
  assert.match(String(retries.obstacle), 'its restart');
});

test.run();
