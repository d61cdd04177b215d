/** A task that nobody waits for any more ends before it touches anything. */
import { threadId } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  WORKER_LOADED_WORD,
  WORKER_OWNER_WORD,
  WORKER_THREAD_ID_WORD,
  WORKER_WORDS,
} from '../../../src/rings/layout.ts';
import { beginTask, noteLoaded } from '../../../src/rings/task-startup.ts';

const test = suite('rings/task-startup');

test('its owner begins, and may be ended once it has loaded everything', () => {
  const words = new Int32Array(WORKER_WORDS);
  words[WORKER_OWNER_WORD] = 3;
  beginTask(words, 3);
  assert.equal([words[WORKER_THREAD_ID_WORD], words[WORKER_LOADED_WORD]], [threadId, 0]);
  noteLoaded(words, 3);
  assert.is(words[WORKER_LOADED_WORD], 1);
});

test('S22: a task that is replaced or abandoned before or while it loads does not start', () => {
  const words = new Int32Array(WORKER_WORDS);
  words[WORKER_OWNER_WORD] = 4;
  assert.throws(() => beginTask(words, 3), /does not own/);
  beginTask(words, 4);
  words[WORKER_OWNER_WORD] = 0;
  assert.throws(() => noteLoaded(words, 4), /does not own/);
  assert.is(words[WORKER_LOADED_WORD], 0);
});

test.run();
