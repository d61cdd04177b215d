/** Notes which module has called `defineMachine`, so that worker threads can load a machine that is passed as a value. */
import { setStackLimit } from '../../base/stack-limit.ts';

export interface Origin {
  /** The calling script as its loader names it: usually a `file:` URL or a path. It is '' if it has no name. */
  script: string;
  /** The functions of that script that led to the call. They help to recognize the machine in a second evaluation. */
  functions: string;
}

/** The symbol is global, because the machine may come from another copy of this package. */
const ORIGIN = Symbol.for('synod.origin');
const STACK_FRAMES = 50;

type Callee = (...values: never[]) => unknown;

/** Returns the frames below `callee`. Unlike the text of a stack, they name the files that run, not their sources. */
function framesBelow(callee: Callee): NodeJS.CallSite[] {
  const { prepareStackTrace } = Error;
  const limit = setStackLimit(STACK_FRAMES);
  const holder: { stack?: unknown } = {};
  Reflect.set(Error, 'prepareStackTrace', (_error: unknown, frames: unknown) => frames);
  try {
    Error.captureStackTrace(holder, callee);
    return Array.isArray(holder.stack) ? holder.stack : [];
  } finally {
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace);
    setStackLimit(limit);
  }
}

const scriptOf = (frame: NodeJS.CallSite): string => frame.getFileName() ?? frame.getScriptNameOrSourceURL() ?? '';

/** Returns the scripts that call or await `callee`, the nearest first. */
export const callersOf = (callee: Callee): string[] => framesBelow(callee).map(scriptOf);

/** Records the caller of `callee` in `machine`. A copy of the machine, which may differ from it, has no origin. */
export function noteOrigin<Machine extends object>(machine: Machine, callee: Callee): Machine {
  const frames = framesBelow(callee);
  const script = frames.length === 0 ? '' : scriptOf(frames[0]);
  const end = frames.findIndex((frame) => scriptOf(frame) !== script);
  const functions = frames.slice(0, end < 0 ? undefined : end).map((frame) => frame.getFunctionName());
  return Object.defineProperty(machine, ORIGIN, { value: { script, functions: functions.join('<') } satisfies Origin });
}

/** Returns undefined unless `value` is a result of `defineMachine`. */
export const originOf = (value: unknown): Origin | undefined =>
  (value as { [ORIGIN]?: Origin } | null | undefined)?.[ORIGIN];
