/**
 * Describes command-line flags as a table. `--kebab-case` on the command line is `camelCase` in code. An error names the
 * flag, the value and the allowed range, and leads to exit code 2.
 */
import { parseSize } from '../../config/sizes.ts';

export type FlagValue = string | number | boolean;

/** One flag. `parse` returns undefined for an invalid value. A flag without `parse` is a switch. */
export interface FlagSetting {
  name: string;
  default: FlagValue | undefined;
  allowed: string;
  doc: string;
  parse?: (text: string) => FlagValue | undefined;
  /** The value to assume if the flag is given without one. Without this field, a value is required. */
  bare?: string;
  /** True if the value is a list that must not be cut short. Of any other repeated flag, the last one counts. */
  isList?: boolean;
}

/** An invalid command line. */
export class FlagError extends Error {
  readonly flag: string;

  constructor(flag: string, problem: string) {
    super(`${flag}: ${problem}`);
    this.name = 'FlagError';
    this.flag = flag;
  }
}

/** A directory that the command line names, or implies, cannot be used. */
export class DirectoryError extends Error {}

export type FlagValues = Record<string, FlagValue | undefined>;

/** A parsed command line. */
export interface Call {
  /** Flag values by camelCase name, including defaults. */
  values: FlagValues;
  /** The positional arguments. */
  words: string[];
  /** The names of the flags that were given. */
  given: string[];
}

export interface Syntax {
  /** The positional arguments, such as '<key> [value]'. */
  words?: string;
  flags: readonly FlagSetting[];
}

export function kebabCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
}

type SettingBody = Pick<FlagSetting, 'allowed' | 'parse'>;

export function integerIn(min: number, max: number): SettingBody {
  const parse = (text: string): number | undefined => {
    const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
    return value >= min && value <= max ? value : undefined;
  };
  return { allowed: `a whole number from ${min} to ${max}`, parse };
}

export function sizeIn(min: number, max: number): SettingBody {
  const parse = (text: string): number | undefined => {
    const value = parseSize(text) ?? Number.NaN;
    return value >= min && value <= max ? value : undefined;
  };
  return { allowed: `a whole number from ${min} to ${max}, or a size in KiB or KB`, parse };
}

export function numberIn(min: number, max: number): SettingBody {
  const parse = (text: string): number | undefined => {
    const value = /^\d+(\.\d+)?$/.test(text) ? Number(text) : Number.NaN;
    return value >= min && value <= max ? value : undefined;
  };
  return { allowed: `a number from ${min} to ${max}`, parse };
}

export function oddIn(min: number, max: number): SettingBody {
  const { parse } = integerIn(min, max);
  return {
    allowed: `an odd number from ${min} to ${max}`,
    parse: (text) => {
      const value = parse?.(text);
      return typeof value === 'number' && value % 2 === 1 ? value : undefined;
    },
  };
}

export function oneOf(choices: readonly string[]): SettingBody {
  return { allowed: `one of ${choices.join(', ')}`, parse: (text) => (choices.includes(text) ? text : undefined) };
}

export function anyText(allowed: string): SettingBody {
  return { allowed, parse: (text) => (text === '' ? undefined : text) };
}

export function parseIndex(name: string, word: string | undefined, max: number): number {
  const value = integerIn(0, max).parse?.(word ?? '');
  if (typeof value === 'number') return value;
  throw new FlagError(name, `expected a whole number from 0 to ${max}, got '${word}'`);
}
