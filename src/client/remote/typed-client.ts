/** A client whose `propose` and `read` take and return the values of a `defineMachine` machine. */
import { listOf, proposeMany } from '../../api/batch.ts';
import { callQuery, PromiseReceiver, type Sender } from '../../api/calls.ts';
import type { CommandOptions, ProposeOptions, ReadOptions, SessionOptions } from '../../api/options.ts';
import { SESSION_KEY } from '../../api/routing.ts';
import type { MachineStatus } from '../../api/status.ts';
import { structured } from '../../api/structured-codec.ts';
import { type CallerDefinition, type TypedProtocol, typedProtocol } from '../../api/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';
import { proposeValue } from '../machine-call.ts';
import { checkCallOptions, checkPayload } from './check-options.ts';
import type { MachineSession } from './machine-session.ts';

/** The part of a `defineMachine` result from which TypeScript infers the types of commands, queries and replies. */
export interface ClientMachine<Command, Query, Reply, Answer = Reply> {
  readonly definition: {
    apply(state: never, command: Command, context: never): Reply;
    query(state: never, query: Query, context: never): Answer;
  };
}

interface ByteClient extends Sender {
  machineSession(options?: SessionOptions): Promise<MachineSession>;
  /** Asks a node about the user's machine. Resolves with undefined if the cluster runs only the kv machine. */
  machineStatus(options?: ProposeOptions): Promise<MachineStatus | undefined>;
}

/** While a cluster has members of an earlier release, a client asks this often whether they have been upgraded. */
const STATUS_KEPT_MS = 1000;

type Form = 'basic' | 'extended';

/** The value of a call that waits for a node's status, in each encoding. An error is thrown when its encoding is used. */
class Encoded {
  readonly #results = new Map<Form | 'input', () => Uint8Array>();

  add(form: Form | 'input', encode: () => Uint8Array): void {
    try {
      const bytes = new Uint8Array(encode());
      this.#results.set(form, () => bytes);
    } catch (error) {
      this.#results.set(form, () => {
        throw error;
      });
    }
  }

  get(form: Form | 'input'): Uint8Array {
    return (this.#results.get(form) as () => Uint8Array)();
  }
}

/** Encodes a client's calls in the form that the cluster reports. Calls are sent in the order in which they were made. */
export class ValueCalls {
  readonly #client: ByteClient;
  /** The machine's definition, if the application passed it. Otherwise a node reports the codec. */
  readonly #given: CallerDefinition | undefined;
  #protocols: { extended: TypedProtocol; basic: TypedProtocol } | undefined;
  readonly #receiver = new PromiseReceiver((bytes, offset, length) =>
    this.#protocols?.basic.decodeReply(bytes, offset, length),
  );
  isExtended = false;
  #askedAtMs = Number.NEGATIVE_INFINITY;
  /** The calls that wait for a node's status. */
  readonly #waiting = new Set<() => void>();
  #status: Promise<void> | undefined;

  constructor(client: ByteClient, definition?: CallerDefinition) {
    this.#client = client;
    this.#given = definition;
    if (definition !== undefined) this.#adopt(definition);
  }

  propose(key: string, command: unknown, options?: CommandOptions): Promise<unknown> {
    const kept = this.#keep('encodeCommand', key, command, options?.id !== undefined);
    return this.#call(command, options, (rest) =>
      proposeValue(this.#client, this.#protocol(), this.#receiver, key, kept, rest),
    );
  }

  async proposeMany(entries: Iterable<readonly [string, unknown]>, options?: ProposeOptions): Promise<unknown[]> {
    const keep = (entry: readonly [string, unknown]): readonly [string, unknown] =>
      Array.isArray(entry) && entry.length === 2 ? [entry[0], this.#keep('encodeCommand', entry[0], entry[1])] : entry;
    const kept = this.isExtended ? entries : listOf(entries).map(keep);
    return this.#call(entries, options, (rest) =>
      proposeMany(this.#client, kept, rest, this.#protocol().encodeCommand, this.#receiver.decode),
    );
  }

  async read(key: string, query: unknown, options?: ReadOptions): Promise<unknown> {
    checkCallOptions(options);
    const kept = this.#keep('encodeQuery', key, query);
    return this.#call(query, options, (rest) =>
      callQuery(this.#client, key, this.#protocol().encodeQuery(key, kept), this.#receiver, rest),
    );
  }

  /** Proposes a command in a session that was opened with `opened`. `send` passes the bytes on. */
  proposeInSession(
    opened: SessionOptions | undefined,
    command: unknown,
    options: ProposeOptions | undefined,
    send: (bytes: Uint8Array, options: ProposeOptions | undefined) => Promise<Uint8Array>,
  ): Promise<unknown> {
    const key = opened?.key ?? (opened?.token === undefined ? SESSION_KEY : '');
    const kept = this.#keep('encodeCommand', key, command);
    return this.#call(command, options, async (rest) => {
      // A session that was resumed without its key cannot tell the machine the key.
      const { encodeCommand, decodeReply } = this.#protocol(key === '' ? 'basic' : 'extended');
      return decodeReply(await send(encodeCommand(key, kept), rest));
    });
  }

  #protocol(form: Form = 'extended'): TypedProtocol {
    return this.#protocols?.[this.isExtended ? form : 'basic'] as TypedProtocol;
  }

  /** Encodes the value now if its call may have to wait, because the caller may change it meanwhile. */
  #keep(method: 'encodeCommand' | 'encodeQuery', key: string, value: unknown, hasId = false): unknown {
    const protocols = this.#protocols;
    if (this.isExtended || protocols === undefined) return value;
    const encoded = new Encoded();
    for (const form of ['basic', 'extended'] as const) encoded.add(form, () => protocols[form][method](key, value));
    if (hasId) encoded.add('input', () => protocols.basic.encodeInput(value));
    return encoded;
  }

  /** Runs `send` once the form of the payload is known. The time spent waiting is taken off the call's timeout. */
  #call<Value, Options extends ProposeOptions>(
    value: unknown,
    options: Options | undefined,
    send: (options: Options | undefined) => Promise<Value>,
  ): Promise<Value> {
    return new Promise((resolve, reject) => {
      const since = performance.now();
      const isKnown = this.isExtended || (this.#protocols !== undefined && since - this.#askedAtMs < STATUS_KEPT_MS);
      if (isKnown && this.#waiting.size === 0) return resolve(send(options));
      const given = typeof options === 'object' && options !== null ? { ...options } : options;
      const resume = (): void => {
        try {
          if (this.#protocols === undefined) checkPayload(value as Uint8Array);
          const left = given?.timeout && Math.max(1, given.timeout - (performance.now() - since));
          resolve(send(left ? { ...(given as Options), timeout: left } : given));
        } catch (error) {
          reject(error);
        }
      };
      this.#waiting.add(resume);
      // Calls with a limit of their own ask separately, so that one call's timeout or abort does not end the others.
      const isShared = options?.timeout === undefined && options?.signal === undefined;
      const forget = (): void => {
        this.#status = undefined;
      };
      const status = isShared ? (this.#status ??= this.#ask().finally(forget)) : this.#ask(options);
      status.catch((error) => this.#waiting.delete(resume) && reject(error));
    });
  }

  async #ask(options?: ProposeOptions): Promise<void> {
    const machine = await this.#client.machineStatus(options);
    this.#askedAtMs = performance.now();
    if (this.#protocols === undefined && machine !== undefined && machine.kind !== 'raw')
      this.#adopt(definitionOfStatus(machine));
    this.isExtended ||= machine?.takesKeys === true;
    for (const resume of this.#waiting) {
      this.#waiting.delete(resume);
      resume();
    }
  }

  #adopt(definition: CallerDefinition): void {
    const protocolOf = (form: Form): TypedProtocol => {
      const protocol = typedProtocol(definition, false, { isExtended: form === 'extended' });
      // Validate the command locally, but send the original input instead of the schema's output. The node applies the
      // schema too, so a transform would otherwise run twice.
      const encodeCommand = (key: string, command: unknown): Uint8Array => {
        if (command instanceof Encoded) return command.get(form);
        const checked = protocol.encodeCommand(key, command);
        return this.#given?.command === undefined ? checked : protocol.encodeQuery(key, command);
      };
      return {
        ...protocol,
        encodeCommand,
        encodeQuery: (key, query) => (query instanceof Encoded ? query.get(form) : protocol.encodeQuery(key, query)),
        encodeInput: (command) => (command instanceof Encoded ? command.get('input') : protocol.encodeInput(command)),
      };
    };
    this.#protocols = { extended: protocolOf('extended'), basic: protocolOf('basic') };
  }
}

function definitionOfStatus({ codec, kind }: MachineStatus): CallerDefinition {
  if (codec === null)
    throw new SynodError('ERR_SYNOD_CONFIG', 'The machine has a custom codec. Pass the machine to openClient.');
  return { ...(codec === 'structured' && { codec: structured }), ...(kind === 'store' && { state: 'store' }) };
}

export function typedClient(client: ByteClient, machine: { definition: object }): unknown {
  if (typeof machine?.definition !== 'object')
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid machine: expected the result of defineMachine.');
  const definition = machine.definition as CallerDefinition;
  const values = new ValueCalls(client, definition);
  const calls: Record<PropertyKey, unknown> = {
    inBytes: client,
    propose: values.propose.bind(values),
    proposeMany: values.proposeMany.bind(values),
    read: values.read.bind(values),
    async machineSession(options: SessionOptions = {}): Promise<MachineSession<unknown, unknown>> {
      if (options.token !== undefined && options.key === undefined && definition.state === 'store')
        throw new SynodError(
          'ERR_SYNOD_CONFIG',
          "A store-backed machine needs the session's key as well as its token.",
        );
      const session = await client.machineSession(options);
      return {
        ...session,
        propose: (number, command, calling) =>
          values.proposeInSession(options, command, calling, (bytes, rest) => session.propose(number, bytes, rest)),
      };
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
