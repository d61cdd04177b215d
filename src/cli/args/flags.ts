/**
 * Parses command-line flags from a table. `--kebab-case` on the command line is `camelCase` in code. An error names the
 * flag, the value and the allowed range, and leads to exit code 2.
 */
import { parseArgs } from 'node:util';
import { suggestName } from '../../base/suggest.ts';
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

export type FlagValues = Record<string, FlagValue | undefined>;

/** A parsed command line. */
export interface Call {
  /** Flag values by camelCase name, including defaults. */
  values: FlagValues;
  /** The positional arguments. */
  words: string[];
}

/** Returns the flag values by camelCase name, including defaults. Throws FlagError. */
export function parseFlags(table: readonly FlagSetting[], args: readonly string[]): FlagValues {
  return parseCall(table, args).values;
}

/**
 * Parses flags and one positional argument per entry of `wordNames`. A name that ends in '?' is optional. Throws
 * FlagError.
 */
export function parseCall(
  table: readonly FlagSetting[],
  args: readonly string[],
  wordNames: readonly string[] = [],
): Call {
  const values: FlagValues = {};
  const words: string[] = [];
  const given = new Set<FlagSetting>();
  for (const setting of table) values[setting.name] = setting.default;
  const options = Object.fromEntries(
    table.map(({ name, parse, bare }) => {
      const isBoolean = parse === undefined || bare !== undefined;
      return [kebabCase(name), { type: isBoolean ? 'boolean' : 'string' } as const];
    }),
  );
  const { tokens } = parseArgs({ args: args.map(hideNumber), options, strict: false, tokens: true });
  for (const [at, token] of tokens.entries()) {
    if (token.kind === 'positional') {
      const word = showNumber(token.value);
      if (words.length < wordNames.length) {
        words.push(word);
        continue;
      }
      // A word that the command cannot take may be the optional value of the flag before it, as in `--reshard rolling`.
      const before = tokens[at - 1];
      const isBare = before?.kind === 'option' && before.value === undefined;
      const setting = isBare ? table.find(({ name }) => kebabCase(name) === before.name) : undefined;
      if (setting?.bare === undefined) throw unexpected(word, table, wordNames);
      values[setting.name] = parseValue(setting, word);
    } else if (token.kind === 'option') {
      const setting = table.find(({ name }) => kebabCase(name) === token.name);
      if (setting === undefined) throw unknownFlag(token.rawName, table);
      if (setting.isList === true && given.has(setting))
        throw new FlagError(token.rawName, 'given more than once; separate its values with commas');
      given.add(setting);
      values[setting.name] = parseValue(setting, token.value === undefined ? undefined : showNumber(token.value));
    }
  }
  const missing = wordNames[words.length];
  if (missing !== undefined && !missing.endsWith('?') && values['help'] !== true) {
    throw new FlagError(`<${missing}>`, 'missing argument; run the command with --help for its usage');
  }
  return { values, words };
}

/**
 * A prefix that is temporarily added to negative numbers, so that `parseArgs` does not mistake them for flags. It is
 * NUL because no real command-line argument can contain that character.
 */
const HIDDEN = '\0';

/** Keeps `parseArgs` from reading a negative number as a flag. */
function hideNumber(arg: string): string {
  return /^-\d/.test(arg) ? `${HIDDEN}${arg}` : arg;
}

function showNumber(arg: string): string {
  return arg.startsWith(HIDDEN) ? arg.slice(1) : arg;
}

function unexpected(word: string, table: readonly FlagSetting[], wordNames: readonly string[]): FlagError {
  const expected = wordNames.length === 0 ? '' : ` after ${wordNames.map((name) => `<${name}>`).join(' ')}`;
  return new FlagError(word, `unexpected argument${expected}; the flags are ${flagNames(table)}`);
}

function unknownFlag(flag: string, table: readonly FlagSetting[]): FlagError {
  const near = suggestName(
    flag,
    table.map(({ name }) => `--${kebabCase(name)}`),
  );
  const hint = near === undefined ? `the flags are ${flagNames(table)}` : `did you mean ${near}?`;
  return new FlagError(flag, `unknown flag; ${hint}`);
}

function parseValue(setting: FlagSetting, given: string | undefined): FlagValue {
  const text = given ?? setting.bare;
  const flag = `--${kebabCase(setting.name)}`;
  if (setting.parse === undefined) {
    if (text !== undefined) throw new FlagError(flag, `takes no value, got '${text}'`);
    return true;
  }
  const value = text === undefined ? undefined : setting.parse(text);
  if (value !== undefined) return value;
  throw new FlagError(flag, `expected ${setting.allowed}, got ${text === undefined ? 'no value' : `'${text}'`}`);
}

function flagNames(table: readonly FlagSetting[]): string {
  return table.map(({ name }) => `--${kebabCase(name)}`).join(' ');
}

/** Returns the help text of the flags: one line each, with range and default. */
export function describeFlags(table: readonly FlagSetting[]): string {
  return table
    .map((setting) => {
      const preset = setting.default === undefined || setting.default === false ? '' : `, default ${setting.default}`;
      const range = setting.parse === undefined ? '' : ` (${setting.allowed}${preset})`;
      return `  --${kebabCase(setting.name).padEnd(12)} ${setting.doc}${range}`;
    })
    .join('\n');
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
