/** Describes mistakes in a user's machine. */
import { inspect, types } from 'node:util';
import { printable } from '../../base/printable.ts';
import { setStackLimit } from '../../base/stack-limit.ts';
import { isError } from '../../platform/realm.ts';

/** Ends the messages about code that is not deterministic. */
export const SEE_SAFE_CODE = 'See "What is safe in apply" in src/docs/machines.md of the synod package.';

/** Names a cause of differing results that needs no change of the code. */
export const OVERFLOW_CAUSE = 'A deep recursion can also overflow the stack in one run and not in another.';

/** Ends the messages about replicas that differ, if they all run one machine on the thread of a test. */
export const ON_TEST_THREAD =
  "In this test cluster, the replicas share the variables of the machine's modules, and a library that saved " +
  "Math.random or Date.now at its import keeps the real one. To run it as in production, pass the machine's path.";

/** The number of different bugs that one source reports per minute. */
export const BUGS_MAX = 16;

/** Accompanies the warning about a bug. */
export interface BugOrigin {
  /** The handler and the class of the error. Each source has its own limit, so bad input to one hides no other's bugs. */
  source: string;
  /** True if the bug has failed a query. */
  isQuery: boolean;
}

/** The call that has created a promise. */
export interface PromiseOrigin {
  /** Names the handler and its key. */
  place: string;
  /** Identifies the handler alone. */
  source: string;
}

/** Follows the report of a bug that has failed a call. */
export const HOW_TO_REFUSE = 'If your code meant to refuse the call, throw refusal(code, message) instead.';

const CODE_LENGTH_MAX = 256;

/** Returns the `code` of a thrown value, if it is one that callers and senders can receive. */
export function codeOf(thrown: unknown): string | number | undefined {
  const code = (thrown as { code?: unknown } | null | undefined)?.code;
  if (typeof code === 'string') return code.slice(0, CODE_LENGTH_MAX);
  return Number.isFinite(code) ? (code as number) : undefined;
}

/** Any value can be thrown. Returns it if it is an error that can be read and printed, and else an error that describes it. */
export function asError(thrown: unknown): Error {
  try {
    const code = codeOf(thrown);
    if (isError(thrown) && [thrown.name, thrown.message, thrown.stack ?? ''].every((part) => typeof part === 'string'))
      return thrown;
    const text = `The thrown value is ${inspect(thrown, { breakLength: Number.POSITIVE_INFINITY })}.`;
    return Object.assign(new Error(text), { stack: undefined, code });
  } catch {
    return Object.assign(new Error('The thrown value cannot be read.'), { stack: undefined });
  }
}

/** Unlike its `name`, the class of an error is never users' text. */
export const classOf = (error: Error): string => String(Object.getPrototypeOf(error)?.constructor?.name);

export const isStackOverflow = (thrown: unknown): boolean =>
  types.isNativeError(thrown) && thrown.name === 'RangeError' && thrown.message === 'Maximum call stack size exceeded';

/** Returns what follows the message of a stack overflow in a warning, and '' for any other exception. */
export function overflowNote(thrown: unknown): string {
  if (!isStackOverflow(thrown)) return '';
  return '. The room on the stack differs between replicas and replays, so they may diverge. Replace the recursion with a loop, or limit its depth.';
}

const KIND_LENGTH_MAX = 2000;

/** Removes the numbers and quoted keys from the report of a bug, so that it is logged once and not once per key. */
export const kindOfBug = (text: string): string => text.slice(0, KIND_LENGTH_MAX).replace(/\d+|"(?:[^"\\]|\\.)*"/g, '');

/** Returns the frames of an error's stack, each after a line break, or '' if it has none. */
export function framesOf(thrown: unknown): string {
  try {
    const { stack = '', message = '' } = thrown as Partial<Error>;
    // A stack begins with the message, whose lines may imitate frames.
    const lines = (message.includes('\n') ? stack.replace(message, '') : stack).split('\n');
    return lines.map((line) => (line.startsWith('    at ') ? `\n${printable(line)}` : '')).join('');
  } catch {
    return '';
  }
}

const STACK_FRAMES = 10;

/** Runs `work` while errors record their stacks, which they do not within a store-backed `apply`. */
export function withStacks(work: () => void): void {
  const before = setStackLimit(STACK_FRAMES);
  try {
    work();
  } finally {
    setStackLimit(before);
  }
}
