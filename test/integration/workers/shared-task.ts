/** A fake task that can share its thread. A control message makes it block the thread forever. */
import type { MessagePort } from 'node:worker_threads';
import { threadId } from 'node:worker_threads';
import { WORKER_HEARTBEAT_WORD, WORKER_OWNER_WORD } from '../../../src/rings/layout.ts';
import { beginTask, noteLoaded } from '../../../src/rings/task-startup.ts';

export type Data = { block: SharedArrayBuffer; ownerEpoch: number; control: MessagePort };
export type Message = { kind: 'ready'; threadId: number };

export async function run({ block, ownerEpoch, control }: Data): Promise<void> {
  const words = new Int32Array(block);
  beginTask(words, ownerEpoch);
  noteLoaded(words, ownerEpoch);
  control.on('message', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0));
  control.postMessage({ kind: 'ready', threadId } satisfies Message);
  while (Atomics.load(words, WORKER_OWNER_WORD) === ownerEpoch) {
    Atomics.add(words, WORKER_HEARTBEAT_WORD, 1);
    await Atomics.waitAsync(words, WORKER_OWNER_WORD, ownerEpoch, 1).value;
  }
  control.close();
}
