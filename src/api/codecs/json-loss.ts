/** Finds the parts of a value that JSON would silently change. */
import { noValue } from './codecs.ts';

/**
 * The search for values that JSON would lose stops at this nesting depth. Anything deeper is passed to `JSON.stringify`
 * unchecked, which itself reports circular references.
 */
const DEPTH_MAX = 64;

/**
 * Throws ERR_SYNOD_VALUE if JSON would turn a part of `value` into `{}` or `null`. Objects with `toJSON`, such as
 * dates, are rejected only if `mustKeepTypes` is true. `what` names the value at the start of the error message.
 */
export function refuseJsonLoss(value: unknown, what: string, mustKeepTypes = false): void {
  const lost = findLoss(value, mustKeepTypes, []);
  if (lost !== undefined) throw lossError(what, lost);
}

/** The same for the reply to a query, whose error is not replicated and so may give other advice. */
export function refuseJsonLossOfQuery(reply: unknown): void {
  const lost = findLoss(reply, false, []);
  if (lost === 'a Promise')
    throw noValue('The reply contains a Promise. A machine must be synchronous, so remove async from its callbacks.');
  if (lost !== undefined) throw lossError('The reply', lost);
}

/** A handler can catch and store this error, so its text must never change. */
const lossError = (what: string, lost: string): Error =>
  noValue(
    `${what} contains ${lost}, which JSON cannot keep. Convert it. A machine that has no data yet can use the codec \`structured\` instead.`,
  );

function findLoss(value: unknown, mustKeepTypes: boolean, ancestors: object[]): string | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : String(value);
  if (typeof value !== 'object' || value === null) return undefined;
  if (ancestors.length > DEPTH_MAX || ancestors.includes(value)) return undefined;
  const hasOwnForm = typeof (value as { toJSON?: unknown }).toJSON === 'function';
  if (hasOwnForm && !mustKeepTypes && !ArrayBuffer.isView(value)) return undefined;
  const isOrdinary = Array.isArray(value) || Object.prototype.toString.call(value) === '[object Object]';
  if (hasOwnForm || !isOrdinary) return `a ${value.constructor?.name}`;
  ancestors.push(value);
  for (const member of Object.values(value)) {
    const lost = findLoss(member, mustKeepTypes, ancestors);
    if (lost !== undefined) return lost;
  }
  ancestors.pop();
  return undefined;
}
