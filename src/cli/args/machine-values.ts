/** Converts between the text of `synod propose` and `synod read` and the encoded values of a `defineMachine` machine. */
import { inspect, isDeepStrictEqual } from 'node:util';
import { type Codec, json } from '../../api/codecs/codecs.ts';
import { structured } from '../../api/codecs/structured-codec.ts';
import type { MachineStatus } from '../../api/status/status.ts';
import { isTemporal } from '../../api/temporal.ts';
import { SynodError } from '../../base/errors.ts';
import { findJsonProblem } from '../../base/json-problems.ts';
import { printableJson, printableLines } from '../../base/printable.ts';
import { decodeText, NOT_TEXT } from '../../config/decode-text.ts';
import { type TypedProtocol, typedProtocol, UNCHANGED } from '../../wire/typed-protocol.ts';
import { jsonBytes } from './bytes-input.ts';

const CODECS: Readonly<Record<'json' | 'structured', Codec<unknown>>> = { json, structured };
const IN_FULL = { depth: null, maxArrayLength: null, maxStringLength: null };

/** An encoded value as the command line shows it. `value` is present if JSON can represent it. */
export interface ShownValue {
  text: string | null;
  base64: string;
  value?: unknown;
}

/** Returns the machine's protocol for values that are already encoded, which serves custom codecs too. */
export function protocolOf({ kind, isPartitioned }: MachineStatus): TypedProtocol {
  const store = kind === 'store' && ({ state: 'store', transactions: isPartitioned && 'partitioned' } as const);
  return typedProtocol({ codec: UNCHANGED, ...store });
}

/** Encodes JSON text with a built-in codec. Throws ERR_SYNOD_VALUE, which calls the input `subject`. */
export async function encodeText(codec: keyof typeof CODECS, subject: string, input: Uint8Array): Promise<Uint8Array> {
  const text = (await decodeText(input))?.trim();
  if (text === undefined) throw new SynodError('ERR_SYNOD_VALUE', `The ${subject} ${NOT_TEXT}.`);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    const remedy = 'Put names and strings in double quotes, and the whole argument in single quotes.';
    throw new SynodError('ERR_SYNOD_VALUE', `The ${subject} is not JSON (${(cause as Error).message}). ${remedy}`);
  }
  const problem = findJsonProblem(Buffer.from(text), Number.POSITIVE_INFINITY);
  if (problem !== undefined) throw new SynodError('ERR_SYNOD_VALUE', `The ${subject} is invalid: ${problem}.`);
  return CODECS[codec].encode(value);
}

/** Describes a reply. With a built-in codec, its text is JSON, or JavaScript if JSON would lose something. */
export function showValue(codec: MachineStatus['codec'], bytes: Uint8Array): ShownValue {
  if (codec === null) return jsonBytes(bytes);
  const value = CODECS[codec].decode(bytes);
  const text = exactJson(value);
  return {
    ...jsonBytes(bytes),
    ...(text === undefined ? { text: printableLines(inspect(withTemporalText(value), IN_FULL)) } : { text, value }),
  };
}

/** `inspect` shows nothing of a Temporal value. This gives each one in a decoded value its text. */
function withTemporalText(value: unknown): unknown {
  if (isTemporal(value)) return Object.assign(value, { [inspect.custom]: () => `${value.constructor.name} ${value}` });
  if (typeof value === 'object' && value !== null && !ArrayBuffer.isView(value))
    for (const member of value instanceof Map || value instanceof Set ? value : Object.values(value))
      withTemporalText(member);
  return value;
}

/** Returns a codec whose `decode` gives a `ShownValue`. */
export function showingCodec(codec: MachineStatus['codec']): Codec<unknown> {
  const decode = (bytes: Uint8Array): ShownValue => {
    try {
      return showValue(codec, bytes);
    } catch {
      // reason: a damaged value is shown as bytes.
      return showValue(null, bytes);
    }
  };
  return { ...UNCHANGED, decode };
}

/** Returns a result of `showingCodec`, or undefined, as one line. */
export function lineOfValue(value: unknown): string {
  const { text, base64 } = (value ?? { text: '' }) as ShownValue;
  return text?.replace(/\n */g, ' ') ?? `base64:${base64}`;
}

function exactJson(value: unknown): string | undefined {
  try {
    const text = printableJson(value);
    return isDeepStrictEqual(JSON.parse(text), value) ? text : undefined;
  } catch {
    // reason: JSON has no bigint and no undefined.
    return undefined;
  }
}
