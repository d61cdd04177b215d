/**
 * An application thread that increments a counter through its own handle, with promises and with a lane. On request it
 * exits without closing the handle.
 */
import { parentPort, workerData } from 'node:worker_threads';
import { openPort, type ThreadHandle } from '../../../src/index.ts';

const one = new Uint8Array(Int32Array.of(1, 0).buffer);

async function addByLane(handle: ThreadHandle, key: string, count: number): Promise<void> {
  const lane = handle.lane(key);
  for (let sent = 0, done = 0; done < count;) {
    for (let at = 0; sent < count && at >= 0;) {
      at = lane.claim(one.length);
      if (at < 0) break;
      lane.memory.set(one, at);
      sent += 1;
    }
    lane.publish();
    const polled = lane.poll(() => {}, count);
    done += polled;
    if (polled === 0) await lane.wait();
  }
  lane.close();
}

const { port, key, count, leaves } = workerData;
const handle = await openPort(port);
const replies = await Promise.all(Array.from({ length: count }, () => handle.propose(key, one)));
await addByLane(handle, key, count);
await handle.read(key, one);
if (leaves) {
  handle.lane(key);
  process.exit();
}
parentPort?.postMessage({ replies: replies.length, shard: handle.shardOf(key) });
parentPort?.once('message', async () => {
  const refused = await handle.propose(key, one).catch((error) => error.code);
  parentPort?.postMessage({ refused });
});
