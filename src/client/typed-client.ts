/** A client whose `propose` and `read` take and return the values of a `defineMachine` machine. */

import { listOf, proposeMany } from '../api/batch.ts';
import { callQuery, type Sender } from '../api/calls.ts';
import { structured } from '../api/codecs/structured-codec.ts';
import { limitsOf, optionsWithin } from '../api/deadline.ts';
import { checkOptionNames } from '../api/option-names.ts';
import type { CallOptions, CommandOptions, ReadOptions, SessionOptions } from '../api/options.ts';
import { OPTION_NAMES } from '../api/options.ts';
import type { MachineStatus } from '../api/status/status.ts';
import { needsTransactions } from '../api/transactions-option.ts';
import type { SubscribeOptions, Subscription } from '../api/typed-calls.ts';
import type { Index } from '../api/typed-kinds.ts';
import { SynodError } from '../base/errors.ts';
import { AtomicSender, checkedEntries, type Entry } from '../machine-calls/atomic-calls.ts';
import { describe, needsDefinedMachine } from '../machine-calls/describe.ts';
import { needsStore, openIndex } from '../machine-calls/index-reader.ts';
import { IndexAwaitingSender } from '../machine-calls/index-wait.ts';
import { proposeValue } from '../machine-calls/machine-call.ts';
import { type EncodedQuery, notStoreBacked, QuerySubscription } from '../machine-calls/subscription.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { commandReceiver, decodeOfCommand } from '../wire/command-replies.ts';
import { type CallerDefinition, type TypedProtocol, TypedReceiver, typedProtocol } from '../wire/typed-protocol.ts';
import { attempt, keepValue, keptFor } from './kept-value.ts';
import { keyOfSession, type MachineSession, type SessionCall } from './machine-session.ts';

/** The part of a `defineMachine` result from which TypeScript infers the types of commands, queries and replies. */
export interface ClientMachine<Command, Query, Reply, Answer = Reply> {
  readonly definition: {
    apply(state: never, command: Command, context: never): Reply;
    query(state: never, query: Query, context: never): Answer;
  };
}

interface ByteClient extends Sender, ByteHost {
  sessionWith(options: SessionOptions, call: SessionCall): Promise<MachineSession<unknown, unknown>>;
  /** Asks a node about the user's machine. Resolves with undefined if the cluster runs only the kv machine. */
  machineStatus(options?: CallOptions): Promise<MachineStatus | undefined>;
}

const NEEDS_BYTES = 'A command or query must be a Uint8Array, because the cluster runs no defineMachine machine.';
const needsBytes = (): SynodError => new SynodError('ERR_SYNOD_CONFIG', NEEDS_BYTES);

function protocolOf(definition: CallerDefinition): TypedProtocol {
  const inner = typedProtocol(definition);
  return {
    ...inner,
    // Validate the command locally, but send the original input instead of the schema's output. The node applies the
    // schema too, so a transform would otherwise run twice.
    encodeCommand(key, command) {
      const checked = inner.encodeCommand(key, keptFor(inner.codec, command));
      return inner.hasSchema ? inner.encodeQuery(key, command) : checked;
    },
    encodeQuery: (key, query) => inner.encodeQuery(key, keptFor(inner.codec, query)),
    encodeInput: (command) => inner.encodeInput(keptFor(inner.codec, command)),
  };
}

/** The protocols of the machines that a node's status can describe, by kind and codec. */
const REPORTED = {
  plain: { json: protocolOf({}), structured: protocolOf({ codec: structured }) },
  store: { json: protocolOf({ state: 'store' }), structured: protocolOf({ state: 'store', codec: structured }) },
  partitioned: {
    json: protocolOf({ state: 'store', transactions: 'partitioned' }),
    structured: protocolOf({ state: 'store', transactions: 'partitioned', codec: structured }),
  },
};

/** Encodes a client's calls in the form that the cluster reports. Calls are sent in the order in which they were made. */
export class ValueCalls {
  readonly #client: ByteClient;
  readonly #querier: Sender;
  /** Undefined until a node has reported the codec, unless the application passed the machine. */
  #known: TypedProtocol | undefined;
  readonly #receiver = new TypedReceiver(() => this.#protocol());
  readonly #ofCommands = commandReceiver(() => this.#protocol());
  /** Releases the calls that wait for a node's status. They share the queue of the store's calls, to keep one order. */
  readonly #waiting = new Set<() => void>();
  #atomic: AtomicSender | undefined;
  #status: Promise<void> | undefined;

  constructor(client: ByteClient, definition?: CallerDefinition) {
    this.#client = client;
    this.#querier = new IndexAwaitingSender(client);
    this.#known = definition && protocolOf(definition);
  }

  propose(key: string, command: unknown, options?: CommandOptions): Promise<unknown> {
    // An id that is passed in place of the options would be ignored, and a repetition would then be applied again.
    if (typeof options === 'string')
      return Promise.reject(new SynodError('ERR_SYNOD_CONFIG', 'Invalid options: expected an object such as { id }.'));
    const kept = this.#keep(command);
    return this.#call(options, (rest) =>
      proposeValue(this.#client, this.#protocol(), this.#ofCommands, key, kept, rest),
    );
  }

  async proposeMany(entries: Iterable<readonly [string, unknown]>, options?: CallOptions): Promise<unknown[]> {
    const keep = (entry: readonly [string, unknown]): readonly [string, unknown] =>
      Array.isArray(entry) && entry.length === 2 ? [entry[0], this.#keep(entry[1])] : entry;
    const kept = this.#known !== undefined ? entries : listOf(entries).map(keep);
    return this.#call(options, (rest) =>
      proposeMany(this.#client, kept, rest, this.#protocol().encodeCommand, this.#ofCommands.decode),
    );
  }

  async read(key: string, query: unknown, options?: ReadOptions): Promise<unknown> {
    checkOptionNames('read', options, OPTION_NAMES.read);
    const kept = this.#keep(query);
    return this.#call(options, (rest) => {
      const protocol = this.#protocol();
      const sender = protocol.isStoreBacked ? this.#querier : this.#client;
      return callQuery(sender, key, protocol.encodeQuery(key, kept), this.#receiver, rest);
    });
  }

  async proposeAtomic(entries: Iterable<Entry>, options?: CommandOptions): Promise<unknown> {
    const kept = this.#keepAll(checkedEntries('proposeAtomic', entries, options));
    return this.#call(options, (rest) => this.#atomicSender().propose(kept, rest), needsTransactions);
  }

  async readAtomic(entries: Iterable<Entry>, options?: ReadOptions): Promise<unknown> {
    const kept = this.#keepAll(checkedEntries('readAtomic', entries, options));
    return this.#call(options, (rest) => this.#atomicSender().read(kept, rest), needsTransactions);
  }

  #keepAll(entries: Entry[]): Entry[] {
    return this.#known === undefined ? entries.map(([key, value]) => [key, keepValue(value)]) : entries;
  }

  /** The node checks that its machine has the option. */
  #atomicSender(): AtomicSender {
    if (!this.#protocol().isStoreBacked) throw needsTransactions();
    this.#atomic ??= new AtomicSender(this.#querier, this.#protocol());
    return this.#atomic;
  }

  subscribe(key: string, query: unknown, options?: SubscribeOptions): Subscription<unknown> {
    const kept = this.#keep(query);
    const encodeKept = (): Uint8Array => this.#protocol().encodeQuery(key, kept);
    const payloadOf = this.#known === undefined ? encodeKept : attempt(encodeKept);
    const encode = async (): Promise<EncodedQuery> => {
      if (this.#known === undefined) await this.#askTogether();
      if (this.#known === undefined) throw notStoreBacked();
      return { protocol: this.#protocol(), payload: payloadOf() };
    };
    return new QuerySubscription(this.#client, key, encode, options);
  }

  index(name: string): Index {
    const ofStore = async () => (this.#protocol().isStoreBacked ? this.#protocol() : Promise.reject(needsStore()));
    return openIndex(this.#client, name, (options) => this.#call(options, ofStore));
  }

  describe(key: string, options?: CallOptions): Promise<unknown> {
    return this.#call(options, (rest) => describe(this.#client, this.#protocol(), key, rest), needsDefinedMachine);
  }

  /** Proposes the values of a session that was opened with `opened`. */
  inSession(opened: SessionOptions): SessionCall {
    const key = keyOfSession(opened);
    return (command, options, send) => {
      const kept = this.#keep(command);
      return this.#call(options, async (rest) => {
        const protocol = this.#protocol();
        return decodeOfCommand(protocol, await send(protocol.encodeCommand(key, kept), rest, true));
      });
    };
  }

  #protocol(): TypedProtocol {
    return this.#known as TypedProtocol;
  }

  #keep(value: unknown): unknown {
    return this.#known === undefined ? keepValue(value) : value;
  }

  /** Runs `send` once the machine's codec is known. The time spent waiting is taken off the call's timeout. */
  #call<Value, Options extends CallOptions>(
    options: Options | undefined,
    send: (options: Options | undefined) => Promise<Value>,
    withoutMachine = needsBytes,
  ): Promise<Value> {
    return new Promise((resolve, reject) => {
      if (this.#known !== undefined && this.#waiting.size === 0) return resolve(send(options));
      const given = typeof options === 'object' && options !== null ? { ...options } : options;
      // On a client, a timeout of 0 means none.
      const limits = (given?.timeout ?? 0) > 0 ? limitsOf(given, 0) : undefined;
      const resume = (): void => {
        if (this.#known === undefined) throw withoutMachine();
        resolve(send(limits ? { ...(given as Options), ...optionsWithin(limits) } : given));
      };
      const release = KvCalls.of(this.#client).hold({ send: resume, fail: reject }, given);
      this.#waiting.add(release);
      // Calls with a limit of their own ask separately, so that one call's timeout or abort does not end the others.
      const isShared = options?.timeout === undefined && options?.signal === undefined;
      const status = isShared ? this.#askTogether() : this.#ask(options);
      // A shared request may have released its calls just before this one joined it.
      const end = (error?: unknown) => this.#waiting.delete(release) && release(error);
      status.then(() => end(), end);
    });
  }

  #askTogether(): Promise<void> {
    this.#status ??= this.#ask().finally(() => {
      this.#status = undefined;
    });
    return this.#status;
  }

  async #ask(options?: CallOptions): Promise<void> {
    const machine = await this.#client.machineStatus(options);
    if (this.#known === undefined && machine !== undefined && machine.kind !== 'raw') {
      if (machine.codec === null)
        throw new SynodError('ERR_SYNOD_CONFIG', 'The machine has a custom codec. Pass the machine to openClient.');
      this.#known = REPORTED[machine.isPartitioned ? 'partitioned' : machine.kind][machine.codec];
    }
    for (const release of this.#waiting) {
      this.#waiting.delete(release);
      release();
    }
  }
}

export function typedClient(client: ByteClient & AsyncDisposable, machine: { definition: object }): unknown {
  if (typeof machine?.definition !== 'object')
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid machine: expected the result of defineMachine.');
  const definition = machine.definition as CallerDefinition;
  const values = new ValueCalls(client, definition);
  const calls: Record<PropertyKey, unknown> = {
    inBytes: client,
    propose: values.propose.bind(values),
    proposeMany: values.proposeMany.bind(values),
    read: values.read.bind(values),
    proposeAtomic: values.proposeAtomic.bind(values),
    readAtomic: values.readAtomic.bind(values),
    subscribe: values.subscribe.bind(values),
    index: values.index.bind(values),
    describe: values.describe.bind(values),
    async machineSession(given?: SessionOptions): Promise<MachineSession<unknown, unknown>> {
      const options = given ?? {};
      if (options.token !== undefined && options.key === undefined && definition.state === 'store')
        throw new SynodError(
          'ERR_SYNOD_CONFIG',
          "A store-backed machine needs the session's key as well as its token.",
        );
      return client.sessionWith(options, values.inSession(options));
    },
  };
  // Bind each method to the real client, because a method that is called on the Proxy cannot access the client's
  // private fields.
  return new Proxy(client, {
    get(target, name) {
      if (Object.hasOwn(calls, name)) return calls[name];
      const value = Reflect.get(target, name, target) as unknown;
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}
