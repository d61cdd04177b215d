/**
 * `defineMachine`: a state machine that works with values instead of bytes.
 *
 *   command bytes ─ codec ─▶ apply(state, command, context) ─ codec ─▶ reply bytes (api/typed-protocol)
 */

import { inspect, types } from 'node:util';
import { type Codec, json, type Schema } from '../api/codecs.ts';
import { refuseJsonLoss } from '../api/json-loss.ts';
import { MACHINE_NAME_LENGTH_MAX } from '../api/machine-identity.ts';
import { writeSmallJson } from '../api/small-json.ts';
import type { Command, MachineModule, MachineOptions, PlainState, Reply, StateMachine } from '../api/state-machine.ts';
import { structured } from '../api/structured-codec.ts';
import {
  decodeAt,
  KEYED,
  KEYED_HEADER_BYTES,
  TYPED_OK,
  TYPED_REFUSED,
  TYPED_REJECTED,
  TYPED_UNDEFINED,
} from '../api/typed-protocol.ts';
import { SynodError } from '../base/errors.ts';
import { suggestName } from '../base/suggest.ts';
import { encodeUtf8, SHORT_LENGTH } from '../base/utf8.ts';
import { CommandRandom, deterministicSources, WideRandom } from './determinism.ts';
import { fingerprintState } from './state-fingerprint.ts';
import { decodeState, encodeState, isBuiltinCodec, isJsonCodec, stateProblem } from './state-image.ts';
import { finishSteps } from './state-walk.ts';
import { type StoreState, StoreTransaction, type StoreView } from './store-transaction.ts';

/**
 * The options that all kinds of machine definitions share. `Input` is the command type that callers pass, and `Command`
 * is the type that `apply` receives. They differ if the schema has defaults or transforms.
 */
interface CommonDefinition<Command, Input> {
  /**
   * The machine's name, up to 64 characters. Data directories, snapshots, backups and peers reject a machine whose name
   * differs from the one they recorded.
   */
  name?: string;
  /**
   * The machine's version: a whole number, 0 by default. Once every member runs this version, each shard switches to it
   * at one position in its log.
   */
  version?: number;
  /** Encodes commands, queries, replies and stored values. The default is `json`. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: one codec for values of several types
  codec?: Codec<any>;
  /**
   * A synchronous validation schema for commands, from any library that implements Standard Schema (such as Zod). Typed
   * handles and the server's client endpoint validate each command before it is written to the log.
   */
  command?: Schema<Command, Input>;
  /**
   * Returns the machine version that introduced a command. During a rolling deployment, a node delays such a command
   * until the shard has switched to that version.
   */
  requiredVersion?(command: NoInfer<Command>): number;
}

/** A machine whose state is a JavaScript value in the worker's heap. */
export interface MachineDefinition<Command, Query, Reply, State, Input = unknown>
  extends CommonDefinition<Command, Input> {
  init(context: MachineContext): State;
  /**
   * Converts the state of version `fromVersion` to that of `context.version`, and returns the new state. It runs once
   * per shard, when the shard switches to the new version. If it throws, the shard stops.
   */
  // biome-ignore lint/suspicious/noExplicitAny: reason: the old state has the type of an earlier version
  migrate?(state: any, fromVersion: number, context: MachineContext): NoInfer<State>;
  /**
   * Applies a command by changing `state`, and returns the reply. If it throws, the shard stops, because a partial
   * change cannot be undone.
   */
  apply(state: State, command: Command, context: ApplyContext): Reply;
  /** Answers a read-only query, and must not change the state. If it throws, only this query fails. */
  query(state: State, query: Query, context: QueryContext): Reply;
  /**
   * Used when the number of shards changes. Yields the whole state as separate values, each paired with the routing key
   * of the commands that use that value.
   */
  exportByKey?(state: State, context: MachineContext): Iterable<readonly [key: string, value: unknown]>;
  /**
   * Used when the number of shards changes. Adds a value that `exportByKey` yielded to the state of a new shard. Each
   * shard has its own clock (log time), so add `context.shiftMs` to every log time that the value contains.
   */
  // biome-ignore lint/suspicious/noExplicitAny: reason: the value has the type that exportByKey gave it
  importByKey?(state: State, key: string, value: any, context: MachineContext & { shiftMs: number }): void;
}

/**
 * A machine that keeps its state in the built-in key-value store. Each command sees only the data of its routing key,
 * which is stored under keys of the form `{routing key}name`.
 */
export interface StoreMachineDefinition<Command, Query, Reply, Input = unknown>
  extends CommonDefinition<Command, Input> {
  state: 'store';
  /**
   * Applies a command and returns the reply. If it throws, its writes are discarded and only this call is rejected,
   * with `ERR_SYNOD_REJECTED`.
   */
  apply(state: StoreState, command: Command, context: ApplyContext): Reply;
  query(state: StoreView, query: Query, context: QueryContext): Reply;
  /**
   * Converts the stored data when the shard switches to a new machine version. It is called once for each routing key
   * that has data. If it throws, the shard stops.
   */
  migrate?(state: StoreState, fromVersion: number, context: MachineContext & { key: string }): void;
}

export interface MachineContext {
  /** The shard's active version. It is lower than the machine's `version` until every member runs the new code. */
  readonly version: number;
  /** The value of the `machineOptions` setting. */
  // biome-ignore lint/suspicious/noExplicitAny: reason: its type is the user's
  readonly options: any;
}

export type QueryContext = MachineContext & Pick<ApplyContext, 'logTimeMs'>;

/** The context that `apply` receives. Its values are the same on every replica. */
export interface ApplyContext extends MachineContext {
  /**
   * The shard's replicated clock (log time) in milliseconds. It never goes backwards, and is unrelated to the date and
   * time of day.
   */
  readonly logTimeMs: number;
  /**
   * Returns a deterministic pseudo-random number in [0, 1). Different shards and clusters may get the same sequence. To
   * avoid that, use `Math.random()`, which is also deterministic inside `apply`.
   */
  random(): number;
}

export interface Machine<Command, Query, Reply, State = unknown> extends MachineModule {
  readonly definition: MachineDefinition<Command, Query, Reply, State>;
}

/** The command type that callers pass: the schema's input type, or `Command` if the schema accepts any input. */
type CallerCommand<Command, Input> = unknown extends Input ? Command : Input;

type AnyDefinition = MachineDefinition<unknown, unknown, unknown, unknown> & { state?: unknown };

/**
 * The reply to a command that cannot be decoded. The codec's own message is not used, because it differs between
 * Node.js versions. Replicas compare digests of their replies, so this text must never change.
 */
const UNREADABLE = encodeUtf8("The machine's codec cannot decode this command. Encode it with the same codec.");
const NOTHING = new Uint8Array(0);
const OPTIONS =
  'name version codec command requiredVersion state init apply query migrate exportByKey importByKey'.split(' ');
const REJECTION_LENGTH_MAX = 4096;

/**
 * Defines a deterministic state machine. Make it the default export of its module. Inside `apply`, `Date.now()`,
 * `new Date()` and `Math.random()` are equal on all replicas; I/O is not allowed.
 *
 * @throws {SynodError} `ERR_SYNOD_MACHINE_MODULE` if the definition is invalid.
 * @example
 * export default defineMachine({
 *   state: 'store',
 *   apply: (state, amount: number) => state.put('total', (state.get('total') ?? 0) + amount),
 *   query: (state) => state.get('total'),
 * });
 */
export function defineMachine<Command, Query, Reply, Input = Command>(
  definition: StoreMachineDefinition<Command, Query, Reply, Input>,
): Machine<CallerCommand<Command, Input>, Query, Reply, StoreView>;
// biome-ignore lint/suspicious/noExplicitAny: reason: a state that is not named may be anything
export function defineMachine<Command, Query, Reply, State = any, Input = Command>(
  definition: MachineDefinition<Command, Query, Reply, State, Input>,
): Machine<CallerCommand<Command, Input>, Query, Reply, State>;
export function defineMachine(
  given: object,
): MachineModule & { definition: unknown; codecName?: string | null; stateProblem?(options: unknown): unknown } {
  const definition = given as AnyDefinition;
  checkDefinition(definition);
  const isStore = definition.state === 'store';
  const { codec = json } = definition;
  return {
    definition,
    // Identify a built-in codec by name rather than by object. The engine may come from another copy of this package,
    // which has its own codec objects.
    codecName: isJsonCodec(codec) ? 'json' : codec === structured ? 'structured' : null,
    createMachine: (options) =>
      isStore ? new StoreMachine(definition, options) : new TypedMachine(definition, options),
    stateProblem: (options) =>
      isStore ? undefined : stateProblem(definition.init({ version: definition.version ?? 0, options }), codec),
  };
}

function checkDefinition(definition: AnyDefinition): void {
  const fail = (text: string): never => {
    throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `defineMachine: ${text}.`);
  };
  const { name, version = 0, state, command } = definition;
  const methods =
    state === 'store' ? (['apply', 'query', 'migrate'] as const) : (['init', 'apply', 'query', 'migrate'] as const);
  for (const method of methods)
    if (types.isAsyncFunction(definition[method])) fail(`${method} is async, but a machine must be synchronous`);
  if (typeof definition.apply !== 'function') fail('apply must be a function');
  if (state !== 'store' && typeof definition.init !== 'function') fail("give either init() or state: 'store'");
  if (state === 'store' && definition.init !== undefined) fail("a machine with state: 'store' has no init()");
  if (name !== undefined && (typeof name !== 'string' || name === '' || name.length > MACHINE_NAME_LENGTH_MAX))
    fail(`name must be a string of 1 to ${MACHINE_NAME_LENGTH_MAX} characters, not ${inspect(name)}`);
  if (!Number.isSafeInteger(version) || version < 0) fail(`version must be a whole number, not ${inspect(version)}`);
  if (command !== undefined && command?.['~standard'] === undefined) fail('command must be a Standard Schema');
  // Skip the check for misspelled options if the definition has no `name`, `version` or `state`. It may then have been
  // written for an earlier release, which allowed arbitrary extra properties such as helper functions.
  if (name === undefined && version === 0 && state === undefined) return;
  for (const [option, value] of Object.entries(definition)) {
    if (OPTIONS.includes(option)) continue;
    const meant = (value as Partial<Schema<unknown>> | undefined)?.['~standard']
      ? 'command'
      : suggestName(option, OPTIONS);
    if (meant !== undefined && !(meant in definition)) fail(`${option} is not an option. Use ${meant}`);
  }
}

function deepFreeze(value: unknown): unknown {
  if (typeof value === 'object' && value !== null) Object.values(Object.freeze(value)).forEach(deepFreeze);
  return value;
}

/**
 * The base of TypedMachine and StoreMachine. It decodes commands, provides the deterministic context and encodes
 * replies.
 */
abstract class ValueMachine {
  protected readonly definition: AnyDefinition;
  protected readonly codec: Codec<unknown>;
  readonly #sources = deterministicSources();
  readonly #contextRandom = new CommandRandom();
  /**
   * The generator behind `Math.random()` inside `apply`. It is separate from that of `context.random()`, so that
   * calling one does not change the numbers that the other returns.
   */
  readonly #mathRandom = new WideRandom();
  readonly #groupId: number;
  /**
   * Tells the leader to record its wall-clock time in the log with each batch of commands. `Date.now()` returns that
   * time inside `apply`.
   */
  readonly usesCalendar = true;
  /**
   * True if no encoded command of this machine starts with a byte that is an opcode of the built-in kv machine, so the
   * two kinds of commands cannot be confused.
   */
  readonly isDistinctFromKv: boolean;

  protected readonly options: unknown;

  constructor(definition: AnyDefinition, { groupId = 0, machineOptions }: Partial<MachineOptions> = {}) {
    this.#groupId = groupId;
    this.options = deepFreeze(structuredClone(machineOptions));
    this.definition = definition;
    this.codec = definition.codec ?? json;
    this.isDistinctFromKv = definition.state === 'store' || isBuiltinCodec(this.codec);
  }

  protected run(state: unknown, value: unknown, command: Command): unknown {
    const { session, number, slot, logTimeMs } = command;
    const seed = Math.imul(session ^ 0x9e3779b9, 0x85ebca6b) ^ Math.imul(number | 0, 0xc2b2ae35) ^ slot;
    const sources = this.#sources;
    this.#contextRandom.seed = seed;
    this.#mathRandom.seed(command, this.#groupId);
    sources.nowMs = command.calendarMs ?? 0;
    sources.random = this.#mathRandom.next;
    try {
      return this.definition.apply(state, value, {
        logTimeMs,
        random: this.#contextRandom.next,
        version: command.version ?? 0,
        options: this.options,
      });
    } finally {
      sources.nowMs = 0;
      sources.random = undefined;
    }
  }

  protected queryContext({ logTimeMs, version = 0 }: Command): QueryContext {
    return { logTimeMs, version, options: this.options };
  }

  protected decode({ bytes, offset, length }: Command, skipped = 0): unknown {
    return decodeAt(this.codec, bytes, offset + skipped, offset + length);
  }

  protected answer(reply: Reply, value: unknown): void {
    if (value instanceof Promise) throw new TypeError('The machine returned a promise, but it must be synchronous.');
    try {
      const small = this.codec.encode === json.encode ? writeSmallJson(value) : undefined;
      // Throw if JSON encoding would silently change the reply. This is checked only for `state: 'store'` machines,
      // where a throw rejects just this call. In any other machine, a throw would stop the shard.
      if (small === undefined && this.definition.state === 'store' && isJsonCodec(this.codec))
        refuseJsonLoss(value, 'The reply');
      writeReply(reply, TYPED_OK, small ?? this.codec.encode(value));
    } catch (error) {
      if (value !== undefined) throw error;
      writeReply(reply, TYPED_UNDEFINED, NOTHING);
    }
  }
}

export class TypedMachine extends ValueMachine implements StateMachine {
  readonly plainState: PlainState = {
    mustBeExact: (this.definition.version ?? 0) > 0 && isBuiltinCodec(this.codec),
    loss: undefined,
    prepareImage: () => this.#prepareImage(),
    fingerprint: () => fingerprintState(this.state),
  };
  #image: Uint8Array[] | undefined;
  state: unknown = this.definition.init({ version: 0, options: this.options });

  migrate(fromVersion: number, version: number, isUnused: boolean): void {
    const { definition, options } = this;
    if (isUnused) this.state = definition.init({ version, options });
    else if (definition.migrate !== undefined) {
      const state = definition.migrate(this.state, fromVersion, { version, options });
      if (state === undefined) throw new TypeError('migrate returned undefined. It must return the new state.');
      this.state = state;
    }
  }

  apply(command: Command, reply: Reply): void {
    let value: unknown;
    try {
      value = this.decode(command);
    } catch {
      writeReply(reply, TYPED_REFUSED, UNREADABLE);
      return;
    }
    try {
      this.answer(reply, this.run(this.state, value, command));
    } catch (error) {
      this.failedCommand = inspect(value, { depth: 3, breakLength: Number.POSITIVE_INFINITY });
      throw error;
    }
  }

  /** The command that made `apply` throw, for the error message. */
  failedCommand: string | undefined;

  query(query: Command, reply: Reply): void {
    this.answer(reply, this.definition.query(this.state, this.decode(query), this.queryContext(query)));
  }

  *#prepareImage(): Generator<void> {
    const { chunks, loss } = yield* encodeState(this.state, this.codec);
    // If the codec cannot preserve the state exactly, fail the snapshot only when `mustBeExact` is set. Earlier
    // releases wrote such lossy snapshots silently. If they always failed now, an existing program's log would never be
    // truncated and would fill the disk.
    if (loss !== undefined && this.plainState.mustBeExact) throw new Error(loss);
    this.plainState.loss = loss;
    this.#image = chunks;
  }

  snapshot(): Iterable<Uint8Array> {
    if (this.#image === undefined) finishSteps(this.#prepareImage());
    const image = this.#image as Uint8Array[];
    this.#image = undefined;
    return image;
  }

  restore(chunks: Iterable<Uint8Array>): void {
    finishSteps(this.restoreInSteps(chunks));
  }

  *restoreInSteps(chunks: Iterable<Uint8Array>): Generator<void> {
    this.state = yield* decodeState(chunks, this.codec);
  }
}

/**
 * A machine defined with `state: 'store'`. It keeps its state in a kv machine that runs alongside it and is passed to
 * `attachStore`, so its own snapshot is empty.
 */
class StoreMachine extends ValueMachine implements StateMachine {
  #transaction = undefined as unknown as StoreTransaction;

  /** A read-only view of the data under the last command's routing key. `simulate` uses it to check invariants. */
  get state(): StoreView {
    return this.#transaction.view();
  }

  attachStore(kv: StateMachine): void {
    this.#transaction = new StoreTransaction(kv, this.codec);
  }

  apply(command: Command, reply: Reply): void {
    const transaction = this.#transaction;
    try {
      this.answer(reply, this.run(transaction, this.#begin(command, true), command));
      transaction.prepare();
    } catch (error) {
      const message =
        error instanceof Error ? String(error.message) : typeof error === 'string' ? error : inspect(error);
      writeReply(reply, TYPED_REJECTED, encodeUtf8(message.slice(0, REJECTION_LENGTH_MAX)));
      // Include only the status byte in the checksum that replicas compare. The error message is left out, because its
      // wording can differ between V8 versions.
      reply.digestedLength = 1;
      return;
    }
    reply.writesDigest = transaction.commit();
  }

  query(query: Command, reply: Reply): void {
    const value = this.#begin(query, false);
    this.answer(reply, this.definition.query(this.#transaction, value, this.queryContext(query)));
  }

  migrate(fromVersion: number, version: number, isUnused: boolean): void {
    const { definition, options } = this;
    if (isUnused || definition.migrate === undefined) return;
    this.#transaction.forEachKey(
      (key) => {
        const context = { version, options, key };
        definition.migrate?.(this.#transaction, fromVersion, context);
      },
      { logTimeMs: this.#logTimeMs },
    );
  }

  readonly contract = 2;
  #logTimeMs = 0;

  elapse(logTimeMs: number): void {
    this.#logTimeMs = logTimeMs;
  }

  /** Starts a transaction on the command's routing key and returns the decoded command. */
  #begin(command: Command, isWritable: boolean): unknown {
    const { bytes, offset, length } = command;
    const end = KEYED_HEADER_BYTES + (bytes[offset + 1] | (bytes[offset + 2] << 8));
    if (bytes[offset] !== KEYED || !(end <= length))
      throw new Error('The call has no routing key. Send it through a typed handle or client.');
    this.#transaction.begin(bytes, offset + KEYED_HEADER_BYTES, offset + end, command, isWritable);
    return this.decode(command, end);
  }

  snapshot(): Iterable<Uint8Array> {
    return [];
  }

  restore(): void {
    this.#transaction.isUpgraded = false;
  }
}

function writeReply(reply: Reply, status: number, value: Uint8Array): void {
  reply.length = 1 + value.length;
  if (reply.length > reply.capacity) return;
  reply.bytes[reply.offset] = status;
  if (value.length > SHORT_LENGTH) reply.bytes.set(value, reply.offset + 1);
  else for (let i = 0; i < value.length; i++) reply.bytes[reply.offset + 1 + i] = value[i];
}
