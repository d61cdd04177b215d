/**
 * Recognizes and describes mistakes in a user's machine. They cause warnings and never change a reply, because a log
 * must replay to the replies that it gave.
 */
import { types } from 'node:util';
import { printable } from '../../base/printable.ts';
import { setStackLimit } from '../../base/stack-limit.ts';

/** Ends the messages about code that is not deterministic. */
export const SEE_SAFE_CODE = 'See "What is safe in apply" in src/docs/machines.md of the synod package.';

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

/** The errors that JavaScript itself throws at faulty code. */
const BUG_NAMES: readonly string[] = ['TypeError', 'ReferenceError', 'RangeError', 'SyntaxError', 'URIError'];

/**
 * True if a thrown value is a bug in the machine rather than a refusal: an error of JavaScript, Node.js or Synod, and
 * not one that the machine has given a code of its own.
 */
export function isBug(thrown: unknown): thrown is Error {
  if (!types.isNativeError(thrown)) return false;
  const { name, code } = thrown as NodeJS.ErrnoException;
  if (typeof code !== 'string') return code === undefined && BUG_NAMES.includes(name);
  return code.startsWith('ERR_SYNOD_') || (code.startsWith('ERR_') && BUG_NAMES.includes(name));
}

const KIND_LENGTH_MAX = 2000;

/** Removes the numbers and quoted keys from the report of a bug, so that it is logged once and not once per key. */
export const kindOfBug = (text: string): string => text.slice(0, KIND_LENGTH_MAX).replace(/\d+|"(?:[^"\\]|\\.)*"/g, '');

/** Returns the frames of an error's stack, each after a line break, or '' if it has none. */
export function framesOf(thrown: unknown): string {
  const { stack, message } = (thrown ?? {}) as Partial<Error>;
  if (typeof stack !== 'string') return '';
  // A stack begins with the message, whose lines may imitate frames.
  const lines = (typeof message === 'string' && message.includes('\n') ? stack.replace(message, '') : stack).split(
    '\n',
  );
  return lines.map((line) => (line.startsWith('    at ') ? `\n${printable(line)}` : '')).join('');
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
