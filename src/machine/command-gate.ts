/**
 * Checks the payloads that remote callers send to a `defineMachine` machine, before they reach the log. Remote payloads
 * get the same treatment as calls through a typed handle: commands are validated against the schema, and the routing
 * key is added if the machine is store-backed.
 */
import { readUtf8 } from '../api/calls.ts';
import { type Codec, json } from '../api/codecs.ts';
import { tagOf } from '../api/routing.ts';
import type { MachineStatus } from '../api/status.ts';
import {
  type CallerDefinition,
  decodeAt,
  KEYED,
  KEYED_HEADER_BYTES,
  type TypedProtocol,
  typedProtocol,
} from '../api/typed-protocol.ts';
import { SynodError } from '../base/errors.ts';
import { startsWithMark } from './kv/protocol/sidecar-mark.ts';

export interface GatedDefinition extends CallerDefinition {
  requiredVersion?(command: unknown): number;
}

/** The shard that a payload is sent to, and the caller's routing key if the protocol carries it. */
export interface Destination {
  key?: string;
  isShardOf(key: string): boolean;
}

export class CommandGate {
  readonly #definition: GatedDefinition;
  readonly #codec: Codec<unknown>;
  readonly #protocol: TypedProtocol;

  readonly #hasBuiltinCodec: boolean;

  constructor(definition: GatedDefinition, codecName: MachineStatus['codec']) {
    this.#definition = definition;
    this.#hasBuiltinCodec = codecName !== null;
    // Use this package's own `json` codec if the machine uses JSON. The machine's module may have imported another copy
    // of this package, and that copy's `json` object would fail identity comparisons.
    this.#codec = codecName === 'json' ? json : (definition.codec ?? json);
    this.#protocol = typedProtocol({ ...definition, codec: this.#codec });
  }

  /**
   * Validates a remote caller's payload, and returns the bytes to submit as the command or query. A payload that the
   * codec cannot decode is returned unchanged, because the machine will reject it without changing its state.
   *
   * @throws {SynodError} `ERR_SYNOD_VALUE` if a command does not match the schema; `ERR_SYNOD_KEY` if its routing key
   * is invalid or belongs to another shard.
   */
  admit(payload: Uint8Array, isCommand: boolean, destination: Destination): Uint8Array {
    if (startsWithMark(payload)) return payload;
    const { state, command: schema } = this.#definition;
    const { key, from } = this.#split(payload);
    if (key !== undefined && (key.includes('}') || !destination.isShardOf(`{${key}}`)))
      throw new SynodError('ERR_SYNOD_KEY', `The body has the routing key ${JSON.stringify(key)} of another shard.`);
    const lacksKey = state === 'store' && key === undefined;
    if (lacksKey && (destination.key === undefined || !this.#hasBuiltinCodec)) return payload;
    if (!lacksKey && (!isCommand || schema === undefined)) return payload;
    const decoded = this.#decode(payload, from);
    if (decoded === undefined) return payload;
    const encode = isCommand ? this.#protocol.encodeCommand : this.#protocol.encodeQuery;
    return new Uint8Array(encode(key ?? tagOf(destination.key ?? ''), decoded.value));
  }

  /** Returns the machine version that a command needs, or 0 if the definition does not report one. */
  requiredVersion(payload: Uint8Array): number {
    if (this.#definition.requiredVersion === undefined) return 0;
    const decoded = this.#decode(payload, this.#split(payload).from);
    try {
      return (decoded && this.#definition.requiredVersion(decoded.value)) ?? 0;
    } catch {
      // The user's `requiredVersion` threw, so the command is probably malformed. Require no version, and leave it to
      // the machine's `apply` to handle the command.
      return 0;
    }
  }

  /**
   * Returns the routing key at the start of a payload, if there is one, and the byte offset at which the encoded
   * command or query begins.
   */
  #split(payload: Uint8Array): { key?: string; from: number } {
    const from = KEYED_HEADER_BYTES + (payload[1] | (payload[2] << 8));
    if (this.#definition.state !== 'store' || payload[0] !== KEYED || from > payload.length) return { from: 0 };
    return { key: readUtf8(payload, KEYED_HEADER_BYTES, from), from };
  }

  #decode(payload: Uint8Array, from: number): { value: unknown } | undefined {
    try {
      return { value: decodeAt(this.#codec, payload, from, payload.length) };
    } catch {
      return undefined;
    }
  }
}
