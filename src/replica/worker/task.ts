/**
 * The task of a group worker. It opens its WALs, recovers its groups and runs the event loop until it is told to
 * stop. This is one long piscina task. If it throws, the supervisor starts a replacement.
 */

import { isMainThread, receiveMessageOnPort } from 'node:worker_threads';
import { KV_MACHINES } from '../../api/state-machine.ts';
import { SynodError } from '../../base/errors.ts';
import { heartbeat } from '../../base/heartbeat.ts';
import { markWorkerThread } from '../../machine/environment/import-cycle.ts';
import { loadHostedMachine } from '../../machine/hosting/load.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { BindingScope } from '../../platform/addon/scoped-binding.ts';
import { AllocationMeter } from '../../platform/allocation-meter.ts';
import { freeDeadBuffers } from '../../platform/memory/gc-pressure.ts';
import { postOutput } from '../../platform/thread-output.ts';
import {
  logEndIndexOf,
  logErrorWordOf,
  WORKER_HEARTBEAT_WORD,
  WORKER_LONG_CALL_WORD,
  WORKER_READY_WORD,
} from '../../rings/layout.ts';
import { beginTask, noteLoaded } from '../../rings/task-startup.ts';
import { longCall } from '../apply/long-call.ts';
import { type BuiltWorker, buildWorker, hostsUserCode } from './build.ts';
import { ControlHandler } from './control-handler.ts';
import type { DeferredWork } from './deferred-work.ts';
import { WorkerLoop } from './event-loop.ts';
import { announceExit, guardExit, guardThread } from './machine-thread.ts';
import type { WorkerData, WorkerMessage } from './protocol.ts';
import { SharedLoop } from './shared-loop.ts';

/** Loads code on a spare thread. A user's machine must wait for the environment that `run` installs. */
export async function preload({ machine, native }: Pick<WorkerData, 'machine' | 'native'>): Promise<void> {
  loadNative(native);
  if (KV_MACHINES.includes(machine)) await loadHostedMachine(machine);
}

/** Runs a group worker until it is told to stop. The piscina thread pool calls this function as a single long task. */
export async function run(data: WorkerData & { onProgress?: () => void }): Promise<void> {
  const words = new Int32Array(data.block);
  beginTask(words, data.ownerEpoch);
  // Only a task that runs on the thread that opened the node gets `onProgress`.
  if (!isMainThread && !('onProgress' in data)) markWorkerThread(data.machine);
  for (let index = 0; index < data.logs.length; index++) {
    Atomics.store(words, logErrorWordOf(index), 0);
    new Float64Array(data.block)[logEndIndexOf(index)] = 0;
  }
  const post = (message: WorkerMessage): void => {
    data.control.postMessage(message);
    if (message.kind === 'progress') data.onProgress?.();
  };
  // The thread of a test has many workers. Their supervisor runs on it too, so it never sees one within an iteration.
  if (data.isOnTestThread !== true) showProgressIn(words);
  const isGuarded = hostsUserCode(data);
  if (isGuarded) {
    guardThread((message) => post({ kind: 'warning', message }));
    guardExit();
  }
  const postsOutput = data.isThreadShared !== true || isGuarded;
  const restoreOutput = postsOutput ? postOutput((output) => data.control.postMessage(output)) : undefined;
  let scope: BindingScope | undefined;
  let built: BuiltWorker | undefined;
  try {
    const addon = data.isThreadShared === true ? loadNative(data.native).binding : undefined;
    scope = addon && new BindingScope(addon);
    const meter = new AllocationMeter();
    const worker = await buildWorker(data, post, () => noteLoaded(words, data.ownerEpoch), scope?.binding);
    built = worker;
    // If all replicas are in this process, every earlier leader ended before it locked the directory. No lease that a
    // replica granted before its first start here can still be held.
    if (!data.forwards && data.ownerEpoch === 1)
      for (const { driver } of worker.host.groups) driver.replica.leasePromise.release();
    const controlHandler = new ControlHandler(worker, meter, post, () => receiveMessageOnPort(data.control)?.message);
    const loop = new WorkerLoop(worker.host, { ...worker.ports, onControl: () => controlHandler.handleAll() });
    Atomics.store(words, WORKER_READY_WORD, 1);
    post(worker.ready);
    const { deferred } = worker;
    if (data.isThreadShared === true)
      await new SharedLoop(deferred?.around(loop) ?? loop, worker.ports, data.ownerEpoch, scope?.binding).run();
    else if (deferred === undefined) loop.run();
    else await runInSlices(loop, deferred);
    worker.close();
    await deferred?.finish();
    if (isGuarded) announceExit();
  } catch (error) {
    post(describe(error));
    if (data.isThreadShared === true) built?.abandon();
    // The worker restarts elsewhere, and the transport alone would rarely make V8 free a large plain state.
    if (data.isThreadShared === true && isGuarded) setTimeout(freeDeadBuffers).unref();
    throw error;
  } finally {
    built?.release();
    scope?.release();
    Atomics.store(words, WORKER_READY_WORD, 0);
    restoreOutput?.();
    data.control.close();
  }
}

function showProgressIn(words: Int32Array): void {
  longCall.onChange = (isRunning) => void Atomics.store(words, WORKER_LONG_CALL_WORD, isRunning ? 1 : 0);
  heartbeat.beat = () => {
    words[WORKER_HEARTBEAT_WORD] = (words[WORKER_HEARTBEAT_WORD] + 1) | 0;
  };
}

async function runInSlices(loop: WorkerLoop, deferred: DeferredWork): Promise<void> {
  const runSlice = (): boolean => loop.runSlice(deferred);
  loop.start();
  while (deferred.admit(runSlice)) await deferred.pause();
}

function describe(error: unknown): WorkerMessage {
  const isOurs = error instanceof SynodError;
  const message = error instanceof Error ? error.message : String(error);
  return {
    kind: 'error',
    code: isOurs ? error.code : 'ERR_SYNOD_WORKER_START',
    message,
    groupId: undefined,
    slot: undefined,
  };
}
