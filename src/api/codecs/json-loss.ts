/** Finds the parts of a value that JSON would not read back. Only `undefined` fields, annotations and the sign of -0 may be lost. */
import { isDeepStrictEqual, types } from 'node:util';
import { SynodError } from '../../base/errors.ts';
import { isTemporal } from '../temporal.ts';
import { jsonRules, temporalRules } from './json-rules.ts';

/** The most objects and arrays that may enclose a part of a value. Without a limit, the room on the stack would decide. */
export const JSON_DEPTH_MAX = 1000;
const PATH_PARTS_SHOWN = 12;
const NAME_LENGTH_SHOWN = 64;
const BY_SCHEMA = 'use a schema that converts it';
const IN_HANDLER = 'convert it in the handler instead of the schema';
const BY_STRUCTURED = 'use the codec `structured` (only for new data)';
const TO_DATA = 'Convert it to plain objects and arrays';

/** Where a value is used, which decides the remedies: a job has neither a schema nor a choice of codec. */
export type JsonUse = 'value' | 'schemaOutput' | 'job';

interface Loss {
  kind: string;
  /** The remedy that works everywhere. */
  remedy: string;
  /** What else can keep the part: a schema, or that and the codec `structured`. */
  keptBy: 'schema' | 'structured' | undefined;
  /** The keys that lead to the part, innermost first. */
  path: (string | number)[];
}

const loss = (kind: string, remedy: string, keptBy?: Loss['keptBy']): Loss => ({ kind, remedy, keptBy, path: [] });

/**
 * Throws ERR_SYNOD_VALUE if JSON would not read `value` back. `what` names the value at the start of the message.
 * For the output of a command's schema, the old rules also refuse objects with `toJSON`, such as dates.
 */
export function refuseJsonLoss(value: unknown, what: string, use: JsonUse = 'value'): void {
  if (jsonRules.areOld) refuseOldLoss(value, what, use === 'schemaOutput');
  else refuse(findLoss(value, 0), what, use);
}

/** True if the codec `structured` may be advised for a value that JSON does not keep. */
export const suitsStructured = (value: unknown): boolean =>
  temporalRules.areOld || findLoss(value, 0)?.keptBy === 'structured';

/** The same for a value with a schema, which may restore what JSON has changed. `read` is what a reader would get. */
export function refuseUnrestored(value: unknown, read: unknown): void {
  refuse(findUnrestored(value, read, 0), 'The value', 'value');
}

/** Returns what JSON would lose, as in 'contains a Date at .since', or undefined if it reads `value` back. */
export function describeJsonLoss(value: unknown): string | undefined {
  const lost = findLoss(value, 0);
  return lost && describe(lost);
}

/** A handler can catch and store this error, so its text may change only with a level of the rules. */
function refuse(lost: Loss | undefined, what: string, use: JsonUse): void {
  if (lost === undefined) return;
  throw new SynodError('ERR_SYNOD_VALUE', `${what} ${describe(lost)}, which JSON cannot keep. ${remedies(lost, use)}.`);
}

function remedies({ remedy, keptBy }: Loss, use: JsonUse): string {
  const { areOld } = temporalRules;
  if (keptBy === undefined) return remedy;
  if (use === 'job' && !areOld) return `${remedy}. A job is JSON, whatever the machine's codec`;
  if (keptBy === 'structured')
    return `${remedy}, ${use === 'schemaOutput' ? IN_HANDLER : BY_SCHEMA}, or ${BY_STRUCTURED}`;
  return `${remedy}, or ${use === 'schemaOutput' && !areOld ? IN_HANDLER : BY_SCHEMA}`;
}

/** Earlier rules advise `structured` for every class. */
function keeperOf(value: object): Loss['keptBy'] {
  const isKept = [types.isDate, types.isMap, types.isSet, types.isUint8Array, isTemporal].some((test) => test(value));
  return isKept || temporalRules.areOld ? 'structured' : 'schema';
}

const describe = ({ kind, path }: Loss): string =>
  path.length === 0 ? `is ${kind}` : `contains ${kind} at ${showPath(path.toReversed())}`;

/** Shows the keys that lead to a part of a value, as in `.items[2]["unit price"]`. Undefined stands for a key of a map. */
export function showPath(path: readonly (string | number | undefined)[]): string {
  const parts = path.slice(0, PATH_PARTS_SHOWN).map((key) => {
    if (key === undefined) return '.get(…)';
    if (typeof key === 'number') return `[${key}]`;
    const name = key.slice(0, NAME_LENGTH_SHOWN);
    return /^[A-Za-z_$][\w$]*$/.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`;
  });
  return parts.join('') + (path.length > PATH_PARTS_SHOWN ? '…' : '');
}

function at(key: string | number, lost: Loss): Loss {
  lost.path.push(key);
  return lost;
}

/** It must find nothing in a value that `writeSmallJson` or `copyPlainJson` accepts, because those are not checked. */
function findLoss(value: unknown, depth: number): Loss | undefined {
  if (typeof value !== 'object') return lossOfPrimitive(value);
  if (value === null) return undefined;
  const own = lossOfObject(value, depth);
  if (own !== undefined) return own;
  if (Array.isArray(value)) {
    for (let i = 0; i < value.length; i++) {
      const member: unknown = value[i];
      const lost = typeof member === 'string' ? undefined : findLoss(member, depth + 1);
      if (lost !== undefined) return at(i, lost);
    }
    return value.length === 0 ? lossOfEmpty(value) : undefined;
  }
  let isEmpty = true;
  for (const name in value) {
    // biome-ignore lint/suspicious/noPrototypeBuiltins: reason: V8 removes this form of the check inside for-in
    if (!Object.prototype.hasOwnProperty.call(value, name)) continue;
    isEmpty = false;
    const member: unknown = value[name as keyof object];
    if (typeof member === 'string' || member === undefined) continue;
    const lost = typeof member === 'object' ? findLoss(member, depth + 1) : lossOfPrimitive(member);
    if (lost !== undefined) return at(name, lost);
  }
  return isEmpty ? lossOfEmpty(value) : undefined;
}

function findUnrestored(value: unknown, read: unknown, depth: number): Loss | undefined {
  if (value === null) return undefined;
  const isObject = typeof value === 'object';
  const own = isObject ? lossOfObject(value, depth) : lossOfPrimitive(value);
  if (own !== undefined) return isRestored(value, read, depth) ? undefined : own;
  if (!isObject) return undefined;
  const members = Array.isArray(value) ? [...value.entries()] : Object.entries(value);
  if (members.length === 0) return isRestored(value, read, depth) ? undefined : lossOfEmpty(value);
  for (const [key, member] of members) {
    if (member === undefined && typeof key === 'string') continue;
    const lost = findUnrestored(member, (read as Record<string, unknown> | undefined)?.[key], depth + 1);
    if (lost !== undefined) return at(key, lost);
  }
  return undefined;
}

/** True if the values are deeply equal. Any two functions count as equal, because each read may create new ones. */
function isRestored(value: unknown, read: unknown, depth: number): boolean {
  if (isDeepStrictEqual(value, read) || (typeof value === 'function' && typeof read === 'function')) return true;
  if (depth === JSON_DEPTH_MAX || !isInProperties(value) || !isInProperties(read)) return false;
  if (Object.getPrototypeOf(value) !== Object.getPrototypeOf(read)) return false;
  const names = Reflect.ownKeys(value);
  return (
    isDeepStrictEqual(names, Reflect.ownKeys(read)) &&
    names.every((name) => isRestored(Reflect.get(value, name), Reflect.get(read, name), depth + 1))
  );
}

/** False for a date, a map and the like, whose content is not in their properties. */
const isInProperties = (value: unknown): value is object =>
  Array.isArray(value) || Object.prototype.toString.call(value) === '[object Object]';

function lossOfPrimitive(value: unknown): Loss | undefined {
  if (typeof value === 'number')
    return Number.isFinite(value) ? undefined : loss(String(value), 'Write null or a finite number', 'structured');
  if (typeof value === 'string' || typeof value === 'boolean') return undefined;
  if (value === undefined) return loss('undefined', 'Write null');
  if (typeof value === 'bigint') return loss('a bigint', 'Write it as a string', 'structured');
  return loss(`a ${typeof value}`, 'Remove it');
}

/** Judges an object without its members. */
function lossOfObject(value: object, depth: number): Loss | undefined {
  if (depth === JSON_DEPTH_MAX)
    return loss('a cycle or more than 1,000 levels of nesting', 'Remove the cycle, or flatten the value');
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') {
    if (types.isDate(value) && Number.isNaN(value.getTime()) && !temporalRules.areOld)
      return loss('an invalid Date', 'Write null', 'structured');
    const method = types.isDate(value) ? 'toISOString' : 'toJSON';
    return loss(kindOf(value), `Write the result of its ${method}()`, keeperOf(value));
  }
  if (Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype) return undefined;
  // A reader would get the parsed value, in which a long number is rounded.
  if (JSON.isRawJSON(value) && !temporalRules.areOld)
    return loss('a result of JSON.rawJSON', 'Write its text as a string');
  if (!isInstance(value)) return undefined;
  if (types.isPromise(value)) return loss('a Promise', "Await it first, or remove async from a machine's callbacks");
  if (Object.prototype.toString.call(value) !== '[object Object]') return loss(kindOf(value), TO_DATA, keeperOf(value));
  if (!mayHideState(value)) return undefined;
  return loss(`${kindOf(value)} with hidden state`, TO_DATA, 'schema');
}

/**
 * Judges what JSON would write as `[]` or `{}`. Beside other members, names and symbols are mostly a library's annotations,
 * such as the `index` of a match, so they may be lost.
 */
function lossOfEmpty(value: object): Loss | undefined {
  if (Array.isArray(value))
    return Object.keys(value).length > 0 ? loss('an array that has only named properties', 'Use an object') : undefined;
  for (const key of Object.getOwnPropertySymbols(value))
    if (Object.prototype.propertyIsEnumerable.call(value, key))
      return loss('an object that has only symbol keys', 'Use strings as keys');
  return undefined;
}

/** True if the current rules refuse an array without items, or an object without fields. */
export const isRefusedEmpty = (value: object): boolean => !jsonRules.areOld && lossOfEmpty(value) !== undefined;

function kindOf(value: object): string {
  const name = String(value.constructor?.name || 'object');
  return `${/^[AEIO]/i.test(name) ? 'an' : 'a'} ${name}`;
}

/** False for the plain objects of any realm, and for those without a prototype. */
export function isInstance(value: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

/** True if the source of a class, or of one that it extends, has private fields. They may have been transpiled. */
export function hasPrivateFields(prototype: object): boolean {
  for (let type: object | null = prototype; type !== null; type = Object.getPrototypeOf(type))
    if (/\.#\w|_classPrivate|__(classP|p)rivate/.test(String(type.constructor))) return true;
  return false;
}

/** True if instances inherit getters or data, which a reader would silently find undefined. */
function passesOnValues(prototype: object): boolean {
  for (let type = prototype; Object.getPrototypeOf(type) !== null; type = Object.getPrototypeOf(type))
    for (const { get, enumerable, value } of Object.values(Object.getOwnPropertyDescriptors(type)))
      if (get !== undefined || (enumerable === true && typeof value !== 'function')) return true;
  return false;
}

const hidingPrototypes = new WeakMap<object, boolean>();

function mayHideState(instance: object): boolean {
  const prototype: object = Object.getPrototypeOf(instance);
  const hides = hidingPrototypes.get(prototype) ?? (hasPrivateFields(prototype) || passesOnValues(prototype));
  hidingPrototypes.set(prototype, hides);
  return hides || Object.keys(instance).length === 0;
}

/** Under the old rules, anything deeper is passed to `JSON.stringify` unchecked. */
const OLD_DEPTH_MAX = 64;

/** Old logs replay through this check, so neither its verdicts nor its text may ever change. */
function refuseOldLoss(value: unknown, what: string, mustKeepTypes: boolean): void {
  const lost = findOldLoss(value, mustKeepTypes, []);
  if (lost === undefined) return;
  throw new SynodError(
    'ERR_SYNOD_VALUE',
    `${what} contains ${lost}, which JSON cannot keep. Convert it. A machine that has no data yet can use the codec \`structured\` instead.`,
  );
}

function findOldLoss(value: unknown, mustKeepTypes: boolean, ancestors: object[]): string | undefined {
  if (typeof value === 'number') return Number.isFinite(value) ? undefined : String(value);
  if (typeof value !== 'object' || value === null) return undefined;
  if (ancestors.length > OLD_DEPTH_MAX || ancestors.includes(value)) return undefined;
  const hasOwnForm = typeof (value as { toJSON?: unknown }).toJSON === 'function';
  if (hasOwnForm && !mustKeepTypes && !ArrayBuffer.isView(value)) return undefined;
  const isOrdinary = Array.isArray(value) || Object.prototype.toString.call(value) === '[object Object]';
  if (hasOwnForm || !isOrdinary) return `a ${value.constructor?.name}`;
  ancestors.push(value);
  for (const member of Object.values(value)) {
    const lost = findOldLoss(member, mustKeepTypes, ancestors);
    if (lost !== undefined) return lost;
  }
  ancestors.pop();
  return undefined;
}
