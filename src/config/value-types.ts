/**
 * The value types of settings. Each describes its allowed values, validates a value from code or a file, and parses the
 * text of a flag or an environment variable.
 *
 *   value from code or a file ──────▶ read ─▶ normalized value, or undefined if it is invalid
 *   text of a flag or variable ─▶ parse ─┘
 */

import { isDeepStrictEqual } from 'node:util';
import { describeJsonLoss, showPath } from '../api/codecs/json-loss.ts';
import { findJsonProblem } from '../base/json-problems.ts';
import { findPathProblem, NESTING_MAX } from './exact-values.ts';

export interface Range {
  /** A description of the allowed values, for help and error messages. */
  allowed: string;
  /** Returns the normalized value, or undefined if the value is invalid. */
  read(value: unknown): unknown;
  /**
   * Converts the text of a flag or environment variable to a value, which `read` then validates. It is absent for
   * settings that can be given only in code.
   */
  parse?: (text: string) => unknown;
  /** Returns a description that explains better than `allowed` why this invalid value was rejected, if there is one. */
  expectedFor?: ((value: unknown) => string | undefined) | undefined;
  /** Says why a value that `read` accepts would not mean what it says, and names the remedy. */
  problemOf?: (value: unknown) => string | undefined;
  /** True if the setting's command-line flag may be given without a value, which then means true. */
  isSwitch?: boolean;
}

export function integer(min: number, max: number): Range {
  return numberLike(`a whole number, ${min} to ${max}`, (value) => isInteger(value, min, max));
}

/** Accepts 0 (which turns the feature off) or an integer in the range. */
export function zeroOr(min: number, max: number): Range {
  const accepts = (value: number): boolean => value === 0 || isInteger(value, min, max);
  return numberLike(`0, or a whole number, ${min} to ${max}`, accepts);
}

export function odd(min: number, max: number): Range {
  const accepts = (value: number): boolean => isInteger(value, min, max) && value % 2 === 1;
  return numberLike(`an odd number, ${min} to ${max}`, accepts);
}

export function powerOfTwo(min: number, max: number): Range {
  const accepts = (value: number): boolean => isInteger(value, min, max) && Number.isInteger(Math.log2(value));
  return numberLike(`a power of two, ${min} to ${max}`, accepts);
}

export function multiple(unit: number, min: number, max: number): Range {
  const accepts = (value: number): boolean => isInteger(value, min, max) && value % unit === 0;
  return numberLike(`a multiple of ${unit}, ${min} to ${max}`, accepts);
}

/**
 * Returns a setting type for a list whose items have the type `one`. The list may be written as a single item, an
 * array, or a comma-separated string.
 */
export function listOf(one: Range): Range {
  return {
    allowed: `a list in which each item is ${one.allowed}`,
    read(value) {
      const items =
        typeof value === 'string' ? value.split(',').map((word) => one.parse?.(word.trim())) : [value].flat();
      const read = items.map((item) => one.read(item));
      return read.length === 0 || read.includes(undefined) ? undefined : Object.freeze(read);
    },
    parse: (words) => words,
  };
}

/** Returns a setting type that accepts one of the strings in `words`, or any value that the type `other` accepts. */
export function wordOr(words: readonly string[], other: Range): Range {
  const quoted = words.map((word) => `'${word}'`).join(', ');
  return {
    allowed: `${other.allowed}, or ${quoted}`,
    read: (value) => (words.includes(value as string) ? value : other.read(value)),
    parse: (text) => (words.includes(text) ? text : other.parse?.(text)),
    expectedFor: other.expectedFor,
  };
}

export function oneOf(...choices: string[]): Range {
  return {
    allowed: `one of ${choices.join(', ')}`,
    read: (value) => (choices.includes(value as string) ? value : undefined),
    parse: (text) => text,
  };
}

export function text(allowed: string): Range {
  return { allowed, read: (value) => (isText(value) ? value : undefined), parse: (words) => words };
}

export function path(allowed = 'a path'): Range {
  return { ...text(allowed), problemOf: (value) => findPathProblem(String(value)) };
}

/** Returns a setting type that accepts a path, or a URL object, which is converted to its `href`. */
export function textOrUrl(allowed: string): Range {
  const read = (value: unknown): unknown => (value instanceof URL ? value.href : isText(value) ? value : undefined);
  return { ...path(allowed), read };
}

/** Names the first field that is undefined, in a value in which JSON loses nothing else. */
function describeUndefined(value: unknown, path: string[] = []): string | undefined {
  if (value === undefined) return path.length === 0 ? undefined : `contains undefined at ${showPath(path)}`;
  if (typeof value !== 'object' || value === null) return undefined;
  for (const [name, member] of Object.entries(value)) {
    const found = describeUndefined(member, [...path, name]);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** Accepts an object that survives a JSON round trip unchanged, or the JSON text of an object. */
export function jsonObject(): Range {
  const read = (value: unknown): unknown => {
    try {
      const copy: unknown = JSON.parse(typeof value === 'string' ? value : JSON.stringify(value));
      if (describeJsonLoss(typeof value === 'string' ? copy : value) !== undefined) return undefined;
      // Both are cloned, because under Jest a clone has the prototypes of another realm.
      const isExact = typeof value === 'string' || isDeepStrictEqual(structuredClone(copy), structuredClone(value));
      return isExact && typeof copy === 'object' && copy !== null && !Array.isArray(copy) ? copy : undefined;
    } catch {
      return undefined;
    }
  };
  const expectedFor = (value: unknown): string | undefined => {
    const loss = describeJsonLoss(value) ?? describeUndefined(value);
    return loss && `an object of JSON values, but it ${loss}`;
  };
  // An object holds its numbers exactly as they are.
  const problemOf = (value: unknown): string | undefined =>
    typeof value === 'string' ? findJsonProblem(Buffer.from(value), NESTING_MAX) : undefined;
  return { allowed: 'an object of JSON values', read, expectedFor, problemOf, parse: (words) => words };
}

export function yesOrNo(): Range {
  const words: Readonly<Record<string, boolean>> = {
    true: true,
    yes: true,
    1: true,
    false: false,
    no: false,
    0: false,
  };
  return {
    allowed: 'true or false',
    read: (value) => (typeof value === 'boolean' ? value : undefined),
    parse: (word) => {
      const plain = word.toLowerCase();
      return Object.hasOwn(words, plain) ? words[plain] : word;
    },
    isSwitch: true,
  };
}

export function yesOrNoOr(word: string): Range {
  const range = yesOrNo();
  return { ...range, allowed: `true, false or ${word}`, read: (value) => (value === word ? word : range.read(value)) };
}

/** Accepts an object that has all the given methods. Such a setting cannot come from a flag, a variable or a file. */
export function withMethods(...methods: string[]): Range {
  const has = (value: unknown, method: string): boolean =>
    typeof (value as Record<string, unknown>)[method] === 'function';
  return {
    allowed: `an object with ${methods.slice(0, -1).join(', ')} and ${methods.at(-1)}`,
    read: (value) =>
      typeof value === 'object' && value !== null && methods.every((method) => has(value, method)) ? value : undefined,
  };
}

/** Accepts a function. Such a setting cannot come from a flag, a variable or a file. */
export function aFunction(): Range {
  return { allowed: 'a function', read: (value) => (typeof value === 'function' ? value : undefined) };
}

/**
 * Formats a value for an error message. Long strings are cut, and the contents of objects are hidden because they may
 * be secret.
 */
export function show(value: unknown): string {
  if (value === undefined) return 'nothing';
  if (Array.isArray(value)) return `a list of ${value.length}`;
  if (typeof value === 'object' || typeof value === 'function') return Object.prototype.toString.call(value);
  if (typeof value !== 'string') return String(value);
  const short = value.length > SHOWN_MAX ? `${value.slice(0, SHOWN_MAX)}…` : value;
  return JSON.stringify(short.replace(CONTROLS, (letter) => `<${NAMED[letter] ?? 'control character'}>`));
}

const SHOWN_MAX = 200;
// biome-ignore lint/suspicious/noControlCharactersInRegex: reason: they are what is looked for.
const CONTROLS = /[\x00-\x1f]/g;
/**
 * Readable names for control characters in error messages. These characters appear by accident when the backslash in a
 * Windows path such as "C:\temp" or "C:\new" is read as an escape.
 */
const NAMED: Readonly<Record<string, string>> = { '\t': 'tab', '\n': 'line end', '\r': 'line end' };

function numberLike(allowed: string, accepts: (value: number) => boolean): Range {
  return {
    allowed,
    read: (value) => (accepts(value as number) ? value : undefined),
    parse: (words) => (/^\d+$/.test(words) && Number.isSafeInteger(Number(words)) ? Number(words) : words),
  };
}

function isInteger(value: unknown, min: number, max: number): boolean {
  return Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max;
}

function isText(value: unknown): boolean {
  return typeof value === 'string' && value !== '' && value.search(CONTROLS) < 0;
}
