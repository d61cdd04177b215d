/** Puts keys through a port until it is told to stop, and reports how many were acknowledged and what failed. */
import { parentPort, workerData } from 'node:worker_threads';
import { kv, openPort } from '../../../src/index.ts';

const handle = await openPort(workerData);
const store = kv(handle);
let isStopped = false;
parentPort?.once('message', () => {
  isStopped = true;
});
let count = 0;
const putSome = () =>
  Promise.all(
    Array.from({ length: 8 }, () => store.put(`thread/${count++}`, 'v', count % 2 === 0 ? { ttlMs: 1e8 } : {})),
  );
await putSome();
parentPort?.postMessage('started');
while (!isStopped) await putSome();
await putSome();
parentPort?.postMessage({ count, shards: (await handle.routing).shards });
await handle.close();
