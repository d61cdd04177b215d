/** FORMAT: a line of `synod export`. Its fields depend on the machine, and never on what a machine has stored. */
import { types } from 'node:util';
import { json } from '../../api/codecs/codecs.ts';
import { structured } from '../../api/codecs/structured-codec.ts';
import { isStoreBacked, type MachineIdentity } from '../../api/machine-identity.ts';
import { nameBraceOf } from '../../api/partitions.ts';
import { isTemporal } from '../../api/temporal.ts';
import type { ExportedValue } from '../../backup/export.ts';
import { printable } from '../../base/printable.ts';
import { textOf } from '../args/bytes-input.ts';

const [OPENING_BRACE, CLOSING_BRACE] = Buffer.from('{}');

const base64Of = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');

function fieldOf(name: string, bytes: Uint8Array): object {
  const text = textOf(bytes);
  return text === undefined ? { [`${name}Base64`]: base64Of(bytes) } : { [name]: text };
}

/** Returns the parts of the stored key of a machine's value, or undefined for a key of the store. */
function placeOf(key: Uint8Array, machine: MachineIdentity | undefined): object | undefined {
  if (!isStoreBacked(machine) || key[0] !== OPENING_BRACE) return undefined;
  const hasPartition = machine?.kind === 'partitioned';
  const brace = nameBraceOf(key, 0, key.length, hasPartition);
  if (brace < 0) return undefined;
  const routeAt = hasPartition ? key.indexOf(CLOSING_BRACE) + 1 : 0;
  return {
    ...(hasPartition ? fieldOf('partition', key.subarray(1, routeAt - 1)) : { partition: null }),
    ...fieldOf('routingKey', key.subarray(routeAt + 1, brace)),
    ...fieldOf('name', key.subarray(brace + 1)),
  };
}

/** Returns a decoded value as JSON. What JSON lacks becomes an object whose only key is a tag that begins with `$`. */
function tagged(value: unknown): unknown {
  if (value === undefined) return { $undefined: true };
  if (typeof value === 'bigint') return { $bigint: String(value) };
  if (Object.is(value, -0)) return { $number: '-0' };
  if (typeof value === 'number' && !Number.isFinite(value)) return { $number: String(value) };
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(tagged);
  if (types.isDate(value)) return { $date: value.toJSON() };
  if (types.isUint8Array(value)) return { $bytes: base64Of(value) };
  if (types.isMap(value)) return { $map: tagged([...value]) };
  if (types.isSet(value)) return { $set: tagged([...value]) };
  if (isTemporal(value)) return { [`$${value.constructor.name}`]: String(value) };
  const entries = Object.entries(value).map(([name, member]) => [name, tagged(member)] as const);
  const object = Object.fromEntries(entries);
  return entries.length === 1 && entries[0][0].startsWith('$') ? { $object: object } : object;
}

/** The escapes of `printable` are those of JSON. */
const lineOf = (fields: object): string => `${printable(JSON.stringify(fields))}\n`;

/** Calls `onUndecoded` for a machine's value that its codec cannot read, such as one that a tool has written. */
export function exportLineOf({ key, value, machine }: ExportedValue, onUndecoded: () => void): string {
  const place = placeOf(key, machine);
  const isText = place === undefined || machine?.codec === 'json';
  const bytes = isText ? fieldOf('value', value) : { valueBase64: base64Of(value) };
  const fields = { ...fieldOf('key', key), ...place, ...bytes };
  if (place === undefined || !(isText || machine?.codec === 'structured')) return lineOf(fields);
  try {
    return lineOf({ ...fields, decoded: tagged((isText ? json : structured).decode(value)) });
  } catch {
    // reason: the line still has the bytes, and the command warns of it.
    onUndecoded();
    return lineOf(fields);
  }
}
