/** The worker thread that calls a feature through `openPort`. It makes one batch of calls for each message. */
import { on } from 'node:events';
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { openPort } from '../../../src/index.ts';
import { HANDLE_FEATURES } from './handle-features.ts';
import type { Input } from './inputs.ts';
import { makeCalls } from './turns.ts';

export interface CallerData {
  port: Parameters<typeof openPort>[0];
  name: string;
  input: Input;
}
export type CallerRequest = { kind: 'before' | 'call'; n: number } | { kind: 'close' };

/** A batch has this many calls for each caller, so that its two messages cost little. */
const BATCH_ROUNDS = 16;

const { port, name, input } = workerData as CallerData;
const parent = parentPort as MessagePort;
const handle = await openPort(port);
const closers: (() => unknown)[] = [];
const side = await HANDLE_FEATURES[name].load(handle, { input, closers });
const { callers = 1, entries = 1 } = side;
const batch = callers === 1 ? 1 : BATCH_ROUNDS * callers;
parent.postMessage({ entries: batch * entries, hasBefore: side.before !== undefined });
for await (const [request] of on(parent, 'message') as AsyncIterable<[CallerRequest]>) {
  if (request.kind === 'close') break;
  if (request.kind === 'before') await side.before?.(request.n);
  else await makeCalls(side, request.n * batch, (request.n + 1) * batch);
  parent.postMessage(null);
}
for (const close of closers.reverse()) await close();
await handle.close();
parent.postMessage(null);
