/**
 * Lists the options that each call of the store and the recipes accepts. Any other option is rejected, because the
 * caller would not notice if a write silently ignored its condition, lock or time to live.
 */

import { checkInteger, invalid, show } from '../api/invalid.ts';
import { checkOptionNames, isOptionsObject, unknownOptionText } from '../api/option-names.ts';
import type { CallOptions } from '../api/options.ts';
import { SynodError } from '../base/errors.ts';
import { undefinedOption } from '../base/undefined-option.ts';
import { INDEX_OPTIONS } from '../wire/kv/index-request.ts';

export { checkInteger, invalid, show };

/**
 * The options that every call accepts, so that an application can pass the same object to all calls. A call that opens a
 * store or recipe makes them the defaults of its calls. Only a call that neither waits nor reads has no use for them.
 */
export const COMMON_OPTIONS = ['timeout', 'signal', 'consistency'] as const;

/** The options of each call, in addition to `COMMON_OPTIONS`. */
export const CALL_OPTIONS = {
  kv: ['prefix', 'keys', 'codec', 'idsKeptMs', 'machineValues'],
  get: [],
  ttl: [],
  put: ['if', 'ttlMs', 'expiresAt', 'lease', 'held', 'id'],
  delete: ['if', 'held', 'id'],
  increment: ['if', 'ttlMs', 'held', 'id'],
  touch: ['if', 'ttlMs', 'expiresAt', 'held', 'id'],
  getMany: [],
  putMany: ['ttlMs'],
  deleteMany: [],
  update: ['ttlMs', 'expiresAt', 'lease', 'held'],
  list: ['after', 'limit', 'reverse', 'keysOnly'],
  count: [],
  clear: ['held'],
  watch: ['from', 'after', 'initial'],
  lease: ['ttlMs'],
  transaction: ['held'],
  'tx.get': [],
  'tx.put': ['ttlMs', 'expiresAt', 'lease'],
  'tx.delete': [],
  'atomic.get': [],
  'atomic.put': ['ttlMs', 'expiresAt', 'lease'],
  'atomic.delete': [],
  'atomic.increment': ['ttlMs'],
  'atomic.commit': ['held', 'id'],
  'index.list': INDEX_OPTIONS.list,
  'index.count': INDEX_OPTIONS.count,
  lock: ['ttlMs', 'mode', 'ifAvailable'],
  barrier: ['ttlMs', 'parties'],
  election: ['ttlMs'],
  'election.campaign': [],
  'election.leader': [],
  'election.watch': [],
  liveConfig: ['defaults', 'codec'],
  'liveConfig.update': ['held'],
  queue: ['codec', 'attemptsMax', 'idsKeptMs'],
  'queue.add': ['id', 'delayMs', 'group', 'held'],
  'queue.process': ['ttlMs', 'concurrency', 'onError'],
  schedule: ['everyMs', 'offsetMs', 'cron', 'timeZone', 'retryMs', 'ttlMs', 'onError'],
  rateLimiter: ['limit', 'perMs'],
  'rateLimiter.take': ['id'],
} as const satisfies Record<string, readonly string[]>;

export type CallName = keyof typeof CALL_OPTIONS;

const KNOWN: Readonly<Record<string, readonly string[]>> = Object.fromEntries(
  Object.entries(CALL_OPTIONS).map(([call, own]) => [call, [...own, ...COMMON_OPTIONS]]),
);
const CONSISTENCIES: readonly unknown[] = ['linearizable', 'lease', 'session', 'stale'];
const FLAGS: readonly string[] = ['reverse', 'keysOnly', 'initial', 'ifAvailable', 'machineValues'];
/** The options that guard or confine a call, each with the advice for a value of undefined. */
const GUARDS: ReadonlyMap<string, string> = new Map([
  ['if', "Omit it to write without a condition, or pass entry?.revision ?? 'absent'."],
  ['held', 'Check that the lock was acquired, or omit it to write without a lock.'],
  ['lease', 'Omit it to write a key that outlives the process.'],
  ['prefix', 'Omit it to reach all keys.'],
  ['codec', 'Omit it for the default, which checks no schema.'],
]);

/**
 * Advice that is added to the error message for unsupported options that users are likely to try. Each key is a call
 * name followed by an option name.
 */
const ALTERNATIVES: Readonly<Record<string, string>> = {
  'atomic.put if': 'Use check(key, expected).',
  'atomic.delete if': 'Use check(key, expected).',
  'atomic.increment if': 'Use check(key, expected).',
  'update id': 'It may send several commands. Use a transaction that writes a marker key.',
  'transaction id': 'It may send several commands. Write a marker key in the transaction.',
  'putMany id': 'Each entry is a write of its own. Give each an id with put, or use atomic().commit({ id }).',
  'clear after': 'Pass a range: { from, to }.',
  'count after': 'Pass a range: { from, to }.',
};

/** Throws ERR_SYNOD_CONFIG unless `call` takes all of `options`. Undefined counts as absent, except in `GUARDS`. */
export function checkOptions(call: CallName, options: object | null | undefined): void {
  if (options === undefined || options === null) return;
  const known = KNOWN[call];
  if (!isOptionsObject(options)) checkOptionNames(call, options, known);
  for (const name in options) {
    const value = (options as Record<string, unknown>)[name];
    if (value === undefined && !GUARDS.has(name)) continue;
    if (known.includes(name)) checkValue(name, value);
    else throw unknownOption(call, name);
  }
}

/** Adds the default timeout and signal of a store or recipe to the options of a call that does not set its own. */
export function withDefaults<Options extends CallOptions>(
  options: Options | undefined,
  defaults: CallOptions | undefined,
): Options | undefined {
  if (defaults === undefined) return options ?? undefined;
  const { timeout, signal } = defaults;
  return { ...options, timeout: options?.timeout ?? timeout, signal: options?.signal ?? signal } as Options;
}

/**
 * Validates the value of an option that means the same in every call, such as `timeout`. Call-specific options are
 * validated by the code that uses them.
 */
function checkValue(name: string, value: unknown): void {
  if (value === undefined) throw undefinedOption(name, GUARDS.get(name) as string);
  if (value === null) return;
  if (name === 'timeout' && (typeof value !== 'number' || Number.isNaN(value)))
    throw invalid(name, 'a number of milliseconds', value);
  if (name === 'signal' && typeof (value as AbortSignal).addEventListener !== 'function')
    throw invalid(name, 'an AbortSignal', value);
  if (name === 'consistency' && !CONSISTENCIES.includes(value)) throw invalid(name, CONSISTENCIES.join(', '), value);
  if (typeof value !== 'boolean' && FLAGS.includes(name)) throw invalid(name, 'true or false', value);
}

function unknownOption(call: CallName, name: string): SynodError {
  const alternative = ALTERNATIVES[`${call} ${name}`];
  const message = unknownOptionText(call, name, KNOWN[call]);
  return new SynodError('ERR_SYNOD_CONFIG', alternative === undefined ? message : `${message} ${alternative}`);
}

/** Validates the id of a recipe's call, which may also be a number. */
export function checkRecipeId(id: unknown): void {
  if (id === '' || (typeof id !== 'string' && typeof id !== 'number')) throw invalid('id', 'a non-empty string', id);
}

export function checkFunction(name: string, value: unknown): void {
  if (typeof value !== 'function') throw invalid(name, 'a function', value);
}
