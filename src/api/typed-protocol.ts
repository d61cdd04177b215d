/**
 * The bytes that callers and a `defineMachine` machine exchange.
 *
 *   command, query   value                                     plain state
 *                    0xfe | key length (2 bytes) | key | value   store-backed: the key is the routing key's hash tag
 *   reply            0 | value      1 | text (unreadable)      16 (undefined)      17 | text (rejected)
 */
import { SynodError } from '../base/errors.ts';
import { copyBytes, readUtf8 } from './calls.ts';
import { type Codec, describeIssues, type Issue, json, type Schema } from './codecs.ts';
import { refuseJsonLoss } from './json-loss.ts';
import { tagOf } from './routing.ts';
import { NOT_SMALL, readSmallJson, writeSmallJson } from './small-json.ts';
import { StagingBuffer } from './staging-buffer.ts';
import { textFormOf } from './text-form.ts';

export const TYPED_OK = 0;
export const TYPED_REFUSED = 1;
export const TYPED_UNDEFINED = 16;
export const TYPED_REJECTED = 17;
export const KEYED = 0xfe;
export const KEYED_HEADER_BYTES = 3;

/** The parts of a `defineMachine` definition that a caller needs to encode commands and decode replies. */
export interface CallerDefinition {
  codec?: Codec<unknown>;
  command?: Schema<unknown>;
  state?: 'store';
}

export interface TypedProtocol {
  /** @throws {SynodError} `ERR_SYNOD_VALUE` if the command does not match the machine's schema. */
  encodeCommand(key: string, command: unknown): Uint8Array;
  encodeQuery(key: string, query: unknown): Uint8Array;
  /**
   * Decodes the machine's reply to a command or query.
   * @throws {SynodError} `ERR_SYNOD_REJECTED` if a store-backed machine (one that keeps its state in kv keys) threw an
   * error.
   */
  decodeReply(bytes: Uint8Array, offset?: number, length?: number): unknown;
}

/**
 * Decodes the value in `bytes[from, to)`. JSON is parsed directly from `bytes`. The range is copied first only for
 * other codecs, and for JSON that is invalid or begins with a byte order mark.
 */
export function decodeAt(codec: Codec<unknown>, bytes: Uint8Array, from: number, to: number): unknown {
  if (codec.decode === json.decode) {
    const small = readSmallJson(bytes, from, to);
    if (small !== NOT_SMALL) return small;
    try {
      return JSON.parse(readUtf8(bytes, from, to));
    } catch {
      // Fall through to the codec, which either skips a leading byte order mark or throws the proper SynodError.
    }
  }
  return codec.decode(copyBytes(bytes, from, to - from));
}

const staging = new StagingBuffer();

/**
 * Returns the encoders and the reply decoder for a `defineMachine` machine. If `isStaged` is true, payloads are encoded
 * into a reused buffer and are valid only until the next payload is encoded. That is enough for a `Sender`, which
 * copies them.
 */
export function typedProtocol(
  { codec = json, command: schema, state }: CallerDefinition,
  isStaged = false,
): TypedProtocol {
  const form = textFormOf(codec);
  const isJson = codec.encode === json.encode;
  const encode = (key: string, value: unknown, isSchemaOutput: boolean): Uint8Array => {
    const small = isJson ? writeSmallJson(value) : undefined;
    // Reject values that JSON would alter, but only for machines with a schema or a store. Other machines may have been
    // written for an earlier release that accepted such values.
    if (isJson && small === undefined && (isSchemaOutput || state === 'store'))
      refuseJsonLoss(value, isSchemaOutput ? "The schema's output" : 'The command or query', isSchemaOutput);
    const field = small ?? form?.toText(value) ?? codec.encode(value);
    if (state !== 'store' && typeof field !== 'string') return isStaged ? field : (small?.slice() ?? field);
    staging.begin();
    const at = state === 'store' ? writeKey(key) : 0;
    const payload = staging.view(at + staging.write(field, at));
    return isStaged ? payload : payload.slice();
  };
  return {
    encodeQuery: (key, query) => encode(key, query, false),
    encodeCommand: (key, command) =>
      schema === undefined ? encode(key, command, false) : encode(key, validate(schema, command), true),
    decodeReply(bytes, offset = 0, length = bytes.length) {
      const status = bytes[offset];
      if (status === TYPED_OK) return decodeAt(codec, bytes, offset + 1, offset + length);
      if (status === TYPED_UNDEFINED) return undefined;
      const code = status === TYPED_REJECTED ? 'ERR_SYNOD_REJECTED' : 'ERR_SYNOD_VALUE';
      throw new SynodError(code, readUtf8(bytes, offset + 1, offset + length));
    },
  };
}

function validate(schema: Schema<unknown>, command: unknown): unknown {
  const result = schema['~standard'].validate(command) as { value?: unknown; issues?: readonly Issue[] };
  if (result instanceof Promise)
    throw new SynodError('ERR_SYNOD_VALUE', 'The command schema is asynchronous. Use a synchronous schema.');
  if (result.issues === undefined) return result.value;
  throw new SynodError(
    'ERR_SYNOD_VALUE',
    `The command does not match the machine's schema: ${describeIssues(result.issues)}`,
  );
}

/**
 * Writes the header of a store-backed machine's payload (a marker byte and the key's hash tag) into the staging buffer,
 * and returns the header's length.
 */
function writeKey(key: string): number {
  const tag = typeof key === 'string' ? tagOf(key) : '';
  // A store-backed machine stores its keys as `{tag}name`. If the tag were empty or contained '}', those keys would be
  // routed to a different shard than the command.
  if (tag === '' || tag.includes('}')) {
    const text = `Invalid routing key ${JSON.stringify(key)}: a store-backed machine needs a non-empty string without a stray '}'.`;
    throw new SynodError('ERR_SYNOD_KEY', text);
  }
  const length = staging.write(tag, KEYED_HEADER_BYTES);
  const { bytes } = staging;
  bytes[0] = KEYED;
  bytes[1] = length;
  bytes[2] = length >> 8;
  return KEYED_HEADER_BYTES + length;
}
