/**
 * Runs one task of resharding or of a restore on a thread of its own (workers/reshard-worker.ts). There the user's machine has the
 * environment of a group worker, the caller's event loop stays free, and a state that is too large ends only that thread.
 *
 *   runOnBuilder ── task ──▶ serveTask ── progress … then the result or the failure ──▶ runOnBuilder
 */
import { getHeapStatistics } from 'node:v8';
import { MessageChannel, type MessagePort, receiveMessageOnPort, resourceLimits } from 'node:worker_threads';
import { type ErrorCode, SynodError } from '../../base/errors.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { planMemory } from '../../config/memory-budget.ts';
import { explainAllocation, freeAddressSpace } from '../../platform/address-space.ts';
import { collectGarbage } from '../../platform/memory/gc-pressure.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import { postOutput, type ThreadOutput, writeOutput } from '../../platform/thread-output.ts';
import { makeThreadPool, threadFile, transferListOf } from '../../platform/thread-pool.ts';
import { cannotReshard } from '../refusals.ts';

/** Under `ulimit -v`, the heap takes at most this share of the free address space. V8 aborts if it finds none. */
const ADDRESS_SPACE_SHARE = 0.4;
/**
 * V8 ends only the thread if small objects fill its heap, but aborts the process if a large one does not fit. So the
 * task is refused while a Map can still double its table, which takes at most twice the used heap and at most this size.
 */
const TABLE_BYTES_MAX = 512 * 2 ** 20;
/** Refusing a little early keeps a task just below the limit from collecting garbage at every step. */
const FULL_SHARE = 0.9;
/** With a larger young generation, such as V8's default, promoting its objects can overrun the heap, which aborts the process. */
const YOUNG_GENERATION_MB = 48;

const withReserve = (usable: number): number => Math.min(3 * usable, usable + TABLE_BYTES_MAX);
const withoutReserve = (limit: number): number => Math.max(limit / 3, limit - TABLE_BYTES_MAX);

export type MemoryConfig = Parameters<typeof planMemory>[0];

type Outcome<Result> =
  { kind: 'result'; result: Result } | { kind: 'failure'; code: ErrorCode; message: string; cause?: unknown };

type Message<Progress, Result> = ThreadOutput | { kind: 'progress'; progress: Progress } | Outcome<Result>;

export interface BuilderTask<Input> {
  input: Input;
  port: MessagePort;
}

export interface BuilderOptions<Progress, Result = unknown> {
  /** The settings from which the limit of the thread's heap is derived. */
  config: MemoryConfig;
  /** If it throws, the task is ended and rejects with that error. */
  onProgress(progress: Progress): void;
  signal?: AbortSignal | undefined;
  /** Receives the function that sends a further input to a task that waits for one. */
  onStart?(send: (sequel: unknown) => void): void;
  /** Receives the result before the thread exits, which takes longer the more memory it holds. */
  onResult?(result: Result): void;
}

/**
 * Calls the function `name` of the worker's module. It settles only after the thread has exited, so that the caller can
 * delete what the thread wrote, and the thread's copy of the state is gone before workers load theirs.
 */
export async function runOnBuilder<Input, Progress, Result>(
  name: 'build' | 'restore' | 'migrate',
  input: Input,
  { config, onProgress, signal, onStart, onResult }: BuilderOptions<Progress, Result>,
): Promise<Result> {
  if (signal?.aborted === true) throw aborted(signal);
  const planned = planMemory({ ...config, shards: 1 }, { replicas: 1, workers: 1, logs: 0 }).heapBytes;
  const heapBytes = Math.min(withReserve(planned), ADDRESS_SPACE_SHARE * freeAddressSpace());
  const pool = makeThreadPool({
    filename: threadFile(moduleUrl('workers/reshard-worker')),
    minThreads: 0,
    maxThreads: 1,
    atomics: 'disabled',
    recordTiming: false,
    resourceLimits: {
      maxOldGenerationSizeMb: Math.ceil(heapBytes / 2 ** 20),
      maxYoungGenerationSizeMb: YOUNG_GENERATION_MB,
    },
  });
  const { port1: own, port2: port } = new MessageChannel();
  let onAbort = (): void => {};
  let threads: typeof pool.threads = [];
  try {
    const result = await new Promise<Result>((resolve, reject) => {
      const handle = (message: Message<Progress, Result>): void => {
        try {
          if (message.kind === 'output') writeOutput(message);
          else if (message.kind === 'progress') onProgress(message.progress);
          else if (message.kind === 'result') resolve(message.result);
          else reject(new SynodError(message.code, message.message, 'cause' in message ? message : undefined));
        } catch (error) {
          reject(error);
        }
      };
      const onFailure = (error: unknown): void => {
        for (let next = receiveMessageOnPort(own); next !== undefined; next = receiveMessageOnPort(own))
          handle(next.message);
        reject(explainFailure(error, heapBytes));
      };
      onAbort = () => reject(aborted(signal));
      signal?.addEventListener('abort', onAbort);
      own.on('message', handle);
      onStart?.((sequel) => own.postMessage(sequel));
      pool.on('error', onFailure);
      pool
        .run({ input, port } satisfies BuilderTask<Input>, { name, transferList: transferListOf(port) })
        .catch(onFailure);
      threads = [...pool.threads];
    });
    onResult?.(result);
    return result;
  } finally {
    signal?.removeEventListener('abort', onAbort);
    own.removeAllListeners('message');
    own.close();
    // The pool does not wait for a thread that it has discarded after a failure.
    await Promise.all([pool.destroy(), ...threads.map((thread) => thread.terminate())]);
  }
}

export function aborted(signal: AbortSignal | undefined): SynodError {
  return new SynodError('ERR_SYNOD_ABORTED', 'The change of the shard count was aborted.', { cause: signal?.reason });
}

/** Explains why the thread ended without an outcome. */
function explainFailure(error: unknown, heapBytes: number): unknown {
  if ((error as NodeJS.ErrnoException | undefined)?.code !== 'ERR_WORKER_OUT_OF_MEMORY') return asSynodError(error);
  return heapFull(withoutReserve(heapBytes), error);
}

function heapFull(heapBytes: number, cause?: unknown): SynodError {
  return cannotReshard(
    `the machine's state does not fit in a heap of ${formatBytes(heapBytes)}. Resharding holds the entries of all shards and two copies of one new shard. Raise memoryBytesMax and the limits of the process, or choose more shards.`,
    cause,
  );
}

function checkHeap(): void {
  const { heap_size_limit: limit, used_heap_size: used } = getHeapStatistics();
  const usable = withoutReserve(limit - (resourceLimits.maxYoungGenerationSizeMb ?? 0) * 2 ** 20);
  if (used < usable) return;
  collectGarbage();
  if (getHeapStatistics().used_heap_size > FULL_SHARE * usable) throw heapFull(usable);
}

function asSynodError(thrown: unknown): SynodError {
  const error = explainAllocation(thrown);
  return error instanceof SynodError ? error : cannotReshard(`its thread failed with ${String(error)}.`, error);
}

/** Runs `work` on the builder's side, and reports its outcome. `work` must report its progress every few milliseconds. */
export async function serveTask<Input, Progress, Result, Sequel>(
  { input, port }: BuilderTask<Input>,
  work: (input: Input, onProgress: (progress: Progress) => void, sequel: () => Promise<Sequel>) => Promise<Result>,
): Promise<void> {
  const post = (message: Message<Progress, Result>): void => port.postMessage(message);
  const onProgress = (progress: Progress): void => {
    checkHeap();
    post({ kind: 'progress', progress });
  };
  const sequel = (): Promise<Sequel> => new Promise((resolve) => port.once('message', resolve));
  postOutput(post);
  try {
    post({ kind: 'result', result: await work(input, onProgress, sequel) });
  } catch (error) {
    const { code, message, cause } = asSynodError(error);
    try {
      post({ kind: 'failure', code, message, ...(cause !== undefined && { cause }) });
    } catch {
      // The machine may throw a value that cannot be copied to another thread.
      post({ kind: 'failure', code, message });
    }
  }
}
