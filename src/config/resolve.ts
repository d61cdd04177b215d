/**
 * Picks each setting's value from the configuration source with the highest precedence, and records that source. A
 * `Layer` holds the values of one source. Errors name the setting, its source, the value and the allowed range.
 *
 *   options ─┐
 *   flags ───┤  Layer: dotted name → { value, source }     ┌ value, source
 *   environ. ┼──────────────▶ resolveSettings ────────────▶│  per setting
 *   file ────┘                      defaults ──────────────▶└
 */
import { SynodError } from '../base/errors.ts';
import { suggestName } from '../base/suggest.ts';
import type { Setting } from './settings.ts';
import { show } from './value-types.ts';

/**
 * A setting's value as one source (options, flags, environment or file) gives it. `source` names that source in errors,
 * and is empty for options given in code.
 */
export interface Given {
  value: unknown;
  source: string;
  /** True if the value is a count of workers or shards that Synod chose. */
  isChosen?: boolean;
}

/**
 * The key under which complete settings repeat the count that `workers: 'auto'` chose. They are copied to other threads
 * and validated again as options, and only a count that the user wrote may make resharding lower the number of logs.
 */
export const CHOSEN_WORKERS = 'chosenWorkers';
/** Marks validated settings whose shard count the user has left open. */
export const CHOSEN_SHARDS = 'chosenShards';
/** Each of those keys, by the name of its setting. */
export const CHOSEN_KEYS = Object.entries({ workers: CHOSEN_WORKERS, shards: CHOSEN_SHARDS });

export type Layer = ReadonlyMap<string, Given>;

/**
 * The final value of each setting, keyed by its full name, such as `tls.ca`. `source` is 'default' if no option, flag,
 * environment variable or file sets the value.
 */
export type Resolved = Map<string, Given>;

const DEFAULT = 'default';
const DEPTH_MAX = 2;
/** The settings whose default is no protection. A source that names one must give it a value. */
export const PROTECTIONS: readonly string[] = ['tls.ca', 'tls.cert', 'tls.key', 'tls.revoked', 'client.access'];

/**
 * Returns the final value of each setting. `layers` has the values of each configuration source, highest precedence
 * first. Overridden values are validated too.
 */
export function resolveSettings(settings: readonly Setting[], layers: readonly Layer[]): Resolved {
  const names = settings.map(({ name }) => name);
  const resolved: Resolved = new Map();
  for (const layer of layers) {
    for (const [name, { source }] of layer) if (!names.includes(name)) failUnknown(name, source, names);
  }
  for (const setting of settings) {
    const found = layers
      .map((layer) => readFrom(setting, layer.get(setting.name)))
      .find((given) => given !== undefined);
    if (found === undefined && PROTECTIONS.includes(setting.name)) refuseUnset(setting.name, layers);
    resolved.set(setting.name, found ?? { value: setting.default, source: DEFAULT });
  }
  return resolved;
}

function refuseUnset(name: string, layers: readonly Layer[]): void {
  const source = layers.find((layer) => layer.has(name))?.get(name)?.source;
  if (source === undefined) return;
  const problem = source === '' ? `${name}: undefined` : `${name} (${source}): empty`;
  const whole = name === 'tls.ca' ? ', and the rest of tls,' : '';
  const remedy = `Give a path, or omit the setting${whole} to run without this protection`;
  throw new SynodError('ERR_SYNOD_CONFIG', `${problem}, perhaps from an unset variable. ${remedy}.`);
}

function readFrom(
  { name, allowed, read, expectedFor, problemOf }: Setting,
  given: Given | undefined,
): Given | undefined {
  if (given?.value === undefined) return undefined;
  const value = read(given.value);
  if (value === undefined) fail(name, given.source, given.value, expectedFor?.(given.value) ?? allowed);
  const problem = problemOf?.(given.value);
  if (problem !== undefined) refuse(name, given.source, problem);
  return { ...given, value };
}

/**
 * Flattens nested options into a map from dotted names, such as `tls.ca`, to values. It reads only own enumerable keys
 * and descends only into known groups of settings, so that a polluted prototype or a malicious file cannot inject
 * settings.
 */
export function layerOfObject(
  settings: readonly Setting[],
  given: unknown,
  sourceOf: (path: readonly string[]) => string,
): Layer {
  if (given === null || typeof given !== 'object' || Array.isArray(given))
    fail('options', sourceOf([]), given, 'an object');
  const groups = new Set(settings.flatMap(({ name }) => (name.includes('.') ? [name.split('.')[0]] : [])));
  const layer = new Map<string, Given>();
  const set = (name: string, given: Given): void => {
    if (layer.get(name)?.value === undefined) layer.set(name, given);
    else if (given.value !== undefined)
      refuse(name, given.source, 'given both with a dot and inside its group; remove one');
  };
  const enter = (object: object, path: readonly string[]): void => {
    for (const key of Object.keys(object)) {
      const value = (object as Record<string, unknown>)[key];
      const here = [...path, key];
      const isGroup = here.length < DEPTH_MAX && groups.has(key);
      if (!isGroup) set(here.join('.'), { value, source: sourceOf(here) });
      else if (value === null || typeof value !== 'object' || Array.isArray(value)) {
        if (value !== undefined) fail(key, sourceOf(here), value, `an object with ${membersOf(settings, key)}`);
        if (key === 'tls') layer.set('tls.ca', { value, source: sourceOf(here) });
      } else enter(value, here);
    }
  };
  enter(given, []);
  for (const [name, key] of CHOSEN_KEYS) {
    const count = layer.get(name);
    if (count?.value !== undefined && count.value === layer.get(key)?.value) count.isChosen = true;
    layer.delete(key);
  }
  return layer;
}

function membersOf(settings: readonly Setting[], group: string): string {
  return settings
    .filter(({ name }) => name.startsWith(`${group}.`))
    .map(({ name }) => name.slice(group.length + 1))
    .join(', ');
}

export function fail(name: string, source: string, value: unknown, allowed: string): never {
  const problem = value === undefined || value === null ? 'missing' : `${show(value)} is invalid`;
  return refuse(name, source, `${problem}; expected ${allowed}`);
}

function refuse(name: string, source: string, problem: string): never {
  const at = source === '' || source === DEFAULT ? '' : ` (${source})`;
  throw new SynodError('ERR_SYNOD_CONFIG', `${name}${at}: ${problem}`);
}

function failUnknown(name: string, source: string, names: readonly string[]): never {
  const at = source === '' ? '' : ` (${source})`;
  const near = suggestName(name, names);
  const hint = near === undefined ? `the options are ${names.join(', ')}` : `did you mean ${near}?`;
  throw new SynodError('ERR_SYNOD_CONFIG', `${shorten(name)}${at}: unknown option; ${hint}`);
}

function shorten(name: string): string {
  return name.length > NAME_SHOWN_MAX ? `${name.slice(0, NAME_SHOWN_MAX)}…` : name;
}

const NAME_SHOWN_MAX = 100;
