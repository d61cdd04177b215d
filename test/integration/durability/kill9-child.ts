/**
 * The process that gets killed. It opens the cluster, prints every counter, and then increments each one endlessly. It
 * prints each acknowledgement synchronously before the next increment, so every printed value was acknowledged.
 *
 *   open │ value <key> <number> … │ ready │ ack <key> <number> …
 */
import { writeSync } from 'node:fs';
import { kv, openCluster } from '../../../src/index.ts';
import { type ChildTask, SHARDS } from './kill9.ts';

const NOBODY_STORES_HERE = new Int32Array(new SharedArrayBuffer(4));
const task = JSON.parse(process.argv[2] as string) as ChildTask;
const cluster = await openCluster({
  directory: task.directory,
  replicas: 3,
  shards: SHARDS,
  durability: task.durability,
  snapshotLogBytes: task.snapshotLogBytes,
});
for (const key of task.keys) {
  const { number, status } = kv.decodeReply(await cluster.read(key, kv.get(key)));
  tell(`value ${key} ${status === 'notFound' ? 0 : number}`);
}
tell('ready');
await Promise.all(task.keys.map((key) => increment(key)));

async function increment(key: string): Promise<void> {
  for (;;) {
    const { number } = kv.decodeReply(await cluster.propose(key, kv.increment(key)));
    tell(`ack ${key} ${number}`);
  }
}

/** Writes a whole line, and retries while the pipe is full. */
function tell(line: string): void {
  const bytes = Buffer.from(`${line}\n`);
  for (let done = 0; done < bytes.length;) {
    try {
      done += writeSync(1, bytes, done);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(NOBODY_STORES_HERE, 0, 0, 1);
    }
  }
}
