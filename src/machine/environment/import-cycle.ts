/**
 * Detects a machine that imports the module that opens it. If that module awaits the open at its top level, the open and
 * the machine's import wait for each other. If it does not, every worker runs the open again and starts more workers.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { BUILTIN_MACHINES } from '../../api/state-machine.ts';
import { SynodError } from '../../base/errors.ts';
import { setStackLimit } from '../../base/stack-limit.ts';
import type { CodeFiles } from './pinned-code.ts';

/** The time for which a machine that seems to import its opener may await something else at its top level. */
const EVALUATION_MS = 2000;
const STACK_FRAMES = 50;

function cycleError(cause: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_MACHINE_MODULE',
    `${cause}. Put the machine, and the code that it shares with the application, in files that do not open a cluster or node.`,
  );
}

/** A global holds the name, because the machine's imports get another copy of this module than the worker's bundle. */
const WORKER_MACHINE = Symbol.for('synod.workerMachine');
const thread = globalThis as { [WORKER_MACHINE]?: string };

/** Records that this thread exists only to run a group worker of `machine`. */
export function markWorkerThread(machine: string): void {
  if (!Object.hasOwn(BUILTIN_MACHINES, machine) && Object.isExtensible(thread)) thread[WORKER_MACHINE] = machine;
}

export const isWorkerThread = (): boolean => thread[WORKER_MACHINE] !== undefined;

/** Throws ERR_SYNOD_MACHINE_MODULE if this thread is a worker of the machine that is to be opened. */
export function refuseOpenInWorker(machine: string): void {
  if (thread[WORKER_MACHINE] === machine)
    throw cycleError(`${machine} is or imports the module that opens it, so each worker thread would open it again`);
}

/** One function for each pending import, which fails it. They share a listener, because many opens may overlap. */
const pending = new Set<() => void>();

function failPending(): void {
  for (const fail of pending) fail();
}

/**
 * Returns the result of `importing`, the import of `url`. Rejects with ERR_SYNOD_MACHINE_MODULE if the event loop runs
 * empty first, or if the import stalls while one of the machine's own files waits for this call.
 */
export function unlessDeadlocked<T>(importing: Promise<T>, name: string, url: string, files: CodeFiles): Promise<T> {
  const opener = findCaller(Object.keys(files.hashes));
  return new Promise((resolve, reject) => {
    const fail = (): void => {
      forget();
      const cause =
        opener === undefined
          ? `${name} never finishes loading, probably because it imports the module that waits to open it`
          : `${name} cannot be loaded, because it needs ${opener}, which waits at its top level to open the machine`;
      reject(cycleError(cause));
    };
    const forget = (): void => {
      if (pending.delete(fail) && pending.size === 0) process.off('beforeExit', failPending);
    };
    if (pending.size === 0) process.on('beforeExit', failPending);
    pending.add(fail);
    importing.finally(forget).then(resolve, reject);
    if (opener !== undefined) afterLinking(url).then(fail, () => {});
  });
}

/** Returns the outermost of these files that calls or awaits the current function. */
function findCaller(paths: readonly string[]): string | undefined {
  const limit = setStackLimit(STACK_FRAMES);
  const stack = String(new Error().stack);
  setStackLimit(limit);
  for (const frame of stack.split('\n').reverse()) {
    const caller = paths.find((path) => frame.includes(`${path}:`) || frame.includes(`${pathToFileURL(path).href}:`));
    if (caller !== undefined) return caller;
  }
  return undefined;
}

const moduleOf = (source: string): string => `data:text/javascript,${encodeURIComponent(source)}`;

/**
 * Resolves EVALUATION_MS after the module and its imports have been read and compiled, which may itself take long on a
 * busy host. Node.js links a whole graph before it evaluates any of it, so a module in front of `url` signals that moment.
 */
async function afterLinking(url: string): Promise<void> {
  const quoted = JSON.stringify(url);
  const signal = moduleOf(`export let ring; export const linked = new Promise((r) => { ring = r; }); ${quoted};`);
  const { linked } = (await import(signal)) as { linked: Promise<void> };
  const first = moduleOf(`import { ring } from ${JSON.stringify(signal)}; ring();`);
  await Promise.race([linked, import(moduleOf(`import ${JSON.stringify(first)}; import ${quoted};`))]);
  await delay(EVALUATION_MS, undefined, { ref: false });
}
