/**
 * Notes where a machine was defined. Worker threads load that module, and the open checks that they find the machine
 * that was passed, even if the program evaluated its own copy of the module, as Vitest does.
 */
import { isAbsolute } from 'node:path';
import { pathToFileURL } from 'node:url';
import { getCallSites } from 'node:util';
import { setStackLimit } from '../../base/stack-limit.ts';
import { isWorkerThread } from './import-cycle.ts';
import { type CodeFiles, changedFiles, readCode } from './pinned-code.ts';

export interface Origin {
  /**
   * The module whose top level called `defineMachine`, directly or through helpers. For a later call, it is the calling
   * script. It is named as by its loader, usually with a `file:` URL or a path, and is '' if it has no name.
   */
  script: string;
  /**
   * The module's file, and the machine's ordinal among its definitions. Each evaluation of the module gives the same. It
   * is '' for a machine that was defined later, or in a worker.
   */
  site: string;
  /** The module's files as they were at the call, if it has a site. */
  code?: CodeFiles | undefined;
  /** The script that called `defineMachine` itself, which may be that of a helper. A machine of 0.14 lacks it. */
  caller?: string | undefined;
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

const scriptOf = (frame: NodeJS.CallSite | undefined): string =>
  frame?.getFileName() ?? frame?.getScriptNameOrSourceURL() ?? '';

/** Returns the scripts that call or await `callee`, the nearest first. */
export const callersOf = (callee: Callee): string[] => framesBelow(callee).map(scriptOf);

/** Returns the URL of a script, or '' if it is not named like a file. */
export const urlOfScript = (script: string): string =>
  script.startsWith('file:') ? script : isAbsolute(script) ? pathToFileURL(script).href : '';

/** A module's top level, or a loader's wrapper around it, has no name, begins in line 1 and is called by another script. */
function isTopLevel(frame: NodeJS.CallSite, at: number, frames: readonly NodeJS.CallSite[]): boolean {
  const line = (frame as { getEnclosingLineNumber?(): number | null }).getEnclosingLineNumber?.() ?? 1;
  // A module that awaits another's function, as a program's entry does, does not define what that function creates.
  if ((frame as { isAsync?(): boolean }).isAsync?.() === true && scriptOf(frame) !== scriptOf(frames[0])) return false;
  // Vite's server evaluates a module with the constructor of functions, where V8 calls each function without a name `eval`.
  const isUnnamed = !frame.getFunctionName() || (frame.getFunctionName() === 'eval' && frame.isEval());
  return isUnnamed && line <= 1 && scriptOf(frames[at + 1]) !== scriptOf(frame);
}

/** The last definition of each module. `isPast` is set once the code that made it has returned to the event loop. */
const definitions = new Map<string, { ordinal: number; position: number; isPast: boolean; code: Origin['code'] }>();

const isEdited = (code: Origin['code']): boolean => code !== undefined && changedFiles(code).length > 0;

/** Counts a definition at `position` of a module's text. The count starts over when the module is evaluated again. */
function countDefinition(script: string, position: number): Origin {
  const last = definitions.get(script);
  // An edit may have moved the first definition further down.
  const isFirst = last === undefined || (last.isPast && (position <= last.position || isEdited(last.code)));
  const code = isFirst ? (isWorkerThread() ? undefined : readCode(urlOfScript(script))) : last.code;
  const definition = { ordinal: isFirst ? 0 : last.ordinal + 1, position, isPast: false, code };
  definitions.set(script, definition);
  queueMicrotask(() => {
    definition.isPast = true;
  });
  const [file] = Object.keys(code?.hashes ?? {});
  return { script, site: file === undefined ? '' : `${file}#${definition.ordinal}`, code };
}

function originBelow(callee: Callee): Origin {
  // Built-in functions, such as `map`, have no script.
  const frames = framesBelow(callee).filter((frame, at) => at === 0 || scriptOf(frame) !== '');
  const top = frames.find(isTopLevel);
  if (top === undefined || urlOfScript(scriptOf(top)) === '') return { script: scriptOf(frames[0]), site: '' };
  return countDefinition(scriptOf(top), (top as { getPosition?(): number }).getPosition?.() ?? 0);
}

/**
 * Records in `machine` who has called `callee`, which must be the direct caller. A copy of the machine, which may differ
 * from it, has no origin.
 */
export function noteOrigin<Machine extends object>(machine: Machine, callee: Callee): Machine {
  const caller = getCallSites(3, { sourceMap: false }).at(2)?.scriptName;
  return Object.defineProperty(machine, ORIGIN, { value: { ...originBelow(callee), caller } });
}

/** Returns undefined unless `value` is a result of `defineMachine`. */
export const originOf = (value: unknown): Origin | undefined =>
  (value as { [ORIGIN]?: Origin } | null | undefined)?.[ORIGIN];
