/** Stands in for the process on a thread that runs a user's machine: for its uncaught errors, and for its exit. */
import { fileURLToPath } from 'node:url';
import { framesOf } from '../../machine/environment/mistakes.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import { messageOf } from '../apply/query-error.ts';

/** The number of different errors that one run of a worker reports. */
const REPORTS_MAX = 64;
/** Synod's refusals of a store or a context whose call has returned. They may lack a frame of the user's code. */
const LATE_USE = /can only be \w+ inside/;

/** The listeners of the `exit` event that the thread had before it loaded a machine. */
let ownExitListeners: unknown[] | undefined;
let report: (error: unknown) => void;

/**
 * Turns the errors of the machine's deferred callbacks into warnings. They have interrupted no command, and a restart
 * would only repeat them during its replay. An error of Synod's own code still ends the thread.
 */
export function guardThread(warn: (text: string) => void): void {
  const reported = new Set<string>();
  report = (error) => {
    const text = messageOf(error);
    const kind = text.replace(/\d+/g, '');
    if (reported.has(kind) || reported.size >= REPORTS_MAX) return;
    reported.add(kind);
    warn(`A callback of the machine threw outside any command: ${text}${framesOf(error)}`);
  };
  // On a shared thread, the machine's module and its callbacks outlive a run of the worker.
  if (ownExitListeners !== undefined) return;
  ownExitListeners = process.listeners('exit');
  const entry = moduleUrl('workers/group-worker');
  const folders = ['../src/', '../joined/'].map((path) => new URL(path, entry));
  const places = folders.flatMap((url) => [url.href, fileURLToPath(url)]);
  const onError = (error: unknown): void => {
    if (isThrownOnlyBy(places, error)) throw error;
    report(error);
  };
  process.on('uncaughtException', onError).on('unhandledRejection', onError);
}

/** True if the stack has frames outside Node.js itself, and all of them are in one of `places`. */
export function isThrownOnlyBy(places: readonly string[], error: unknown): boolean {
  const frames = framesOf(error)
    .split('\n')
    .filter((frame) => /:\d+:\d+/.test(frame) && !/[ (]node:/.test(frame));
  const isOurs = (frame: string): boolean => places.some((place) => frame.includes(place));
  return frames.length > 0 && frames.every(isOurs) && !LATE_USE.test(messageOf(error));
}

/** Loggers such as pino flush their buffers in the `exit` event, which a terminated thread does not get. */
export function announceExit(): void {
  for (const listener of process.listeners('exit')) {
    if (ownExitListeners?.includes(listener) !== false) continue;
    try {
      listener.call(process, 0);
    } catch (error) {
      report(error);
    }
  }
}
