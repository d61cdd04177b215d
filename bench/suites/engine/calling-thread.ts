/**
 * A load-generating worker thread. It opens its own handle on the cluster, keeps a fixed number of puts in flight, and
 * publishes its count of replies in shared memory.
 */
import { workerData } from 'node:worker_threads';
import { Histogram } from '../../../src/base/histogram.ts';
import { kv, openPort } from '../../../src/index.ts';
import { PromiseLoad } from '../../loads/promise-load.ts';

const KEYS = 1024;
const COUNT_MS = 5;

const { port, completed, payload, inFlight, name } = workerData;
const handle = await openPort(port);
const value = new Uint8Array(payload / 2);
const keys = Array.from({ length: KEYS }, (_, n) => `${name}-${n}`);
const commands = keys.map((key) => kv.put(key, value));
let next = 0;
const load = new PromiseLoad(
  () => {
    next = (next + 1) & (KEYS - 1);
    return handle.propose(keys[next] as string, commands[next] as Uint8Array);
  },
  inFlight,
  new Histogram(),
);
load.start();
setInterval(() => Atomics.store(completed, 0, load.completed), COUNT_MS);
