/**
 * Makes a payload of the bytes that a remote caller gives as a command or query. They may come from an untrusted user,
 * so they are only a value: whatever they begin with, they choose no routing key and are no command of the store.
 */
import { isUtf8 } from 'node:buffer';
import { noValue } from '../api/codecs/codecs.ts';
import { JSON_DEPTH_MAX } from '../api/codecs/json-loss.ts';
import { structured } from '../api/codecs/structured-codec.ts';
import type { MachineStatus } from '../api/status/status.ts';
import { findJsonProblem, isNoDouble } from '../base/json-problems.ts';
import { startsWithMark } from './kv/sidecar-mark.ts';
import { extend, isExtended, typedProtocol, UNCHANGED } from './typed-protocol.ts';

/** The user's machine. `kind` is undefined if a proxy hides whether it is raw or has a plain state. */
export interface Addressee {
  kind: MachineStatus['kind'] | undefined;
  codec: MachineStatus['codec'];
  isPartitioned?: boolean | undefined;
}

// A caller that reads the bytes of a reply does not expect the details that an extended payload asks for.
const addKey = typedProtocol({ codec: UNCHANGED, state: 'store' }, false, false).encodeQuery;
const addWholeKey = typedProtocol(
  { codec: UNCHANGED, state: 'store', transactions: 'partitioned' },
  false,
  false,
).encodeQuery;
/** The tags of `structured` with which no JSON text begins. */
const ONLY_STRUCTURED = new Set(Buffer.from('oasimeybduT'));

/** @throws {SynodError} `ERR_SYNOD_VALUE` if the machine would misread the value; `ERR_SYNOD_KEY` for an invalid key. */
export function payloadOfValue({ kind, codec, isPartitioned }: Addressee, key: string, value: Uint8Array): Uint8Array {
  if (codec === 'json') checkJson(value);
  if (codec === 'structured') checkStructured(value);
  if (kind === 'store') return (isPartitioned === true ? addWholeKey : addKey)(key, value);
  if (kind === 'plain') return extend(key, value);
  // The payload of a raw machine has no envelope.
  if (!startsWithMark(value) && (kind === 'raw' || !isExtended(value, 0, value.length))) return value;
  throw noValue("The command or query begins like one of Synod's own. Use the store's calls or routes for the store.");
}

function checkJson(value: Uint8Array): void {
  const problem = isUtf8(value) ? findJsonProblem(value, JSON_DEPTH_MAX, isNoDouble) : 'it is not UTF-8';
  if (problem !== undefined) throw noValue(`The JSON of the command or query is invalid: ${problem}.`);
}

function checkStructured(value: Uint8Array): void {
  if (ONLY_STRUCTURED.has(value[0])) return;
  try {
    structured.decode(value);
  } catch (cause) {
    throw noValue(
      'The machine has the codec `structured`, so it takes no JSON. Encode the command or query in that format, or pass its value to synod/client, synod propose or synod read.',
      { cause },
    );
  }
}
