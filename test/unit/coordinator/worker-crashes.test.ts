import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WorkerCrashes } from '../../../src/coordinator/worker-crashes.ts';

const test = suite('coordinator/worker-crashes');

test('a full heap is named with its remedy, for a minute, and only for that worker', () => {
  const crashes = new WorkerCrashes();
  const full = Object.assign(new Error('terminated'), { code: 'ERR_WORKER_OUT_OF_MEMORY' });
  for (const error of [full, new Error('did not start', { cause: full })])
    assert.match(crashes.note({ replica: 2, worker: 1 }, error, 0), /^Worker 1 of replica 2 .* heap .* memoryBytesMax/);
  assert.match(crashes.recent(1, 59_000) ?? '', /heap/);
  assert.equal([crashes.recent(0, 1), crashes.recent(1, 61_000)], [undefined, undefined]);
});

test('any other crash is reported with its message', () => {
  const note = (error: unknown) => new WorkerCrashes().note({ replica: 0, worker: 0 }, error).split(': ')[1];
  assert.equal([new Error('Boom.'), undefined].map(note), ['Boom.', 'its thread ended.']);
});

test.run();
