/** A client whose `propose` and `read` take and return the values of a `defineMachine` machine. */
import type { PromiseCalls } from '../../api/calls.ts';
import type { ProposeOptions, ReadOptions, SessionOptions } from '../../api/options.ts';
import { SESSION_KEY } from '../../api/routing.ts';
import type { MachineStatus } from '../../api/status.ts';
import { structured } from '../../api/structured-codec.ts';
import { type CallerDefinition, type TypedProtocol, typedProtocol } from '../../api/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';
import type { MachineSession } from './machine-session.ts';

/** The part of a `defineMachine` result from which TypeScript infers the command, query and reply types. */
export interface ClientMachine<Command, Query, Reply> {
  readonly definition: {
    apply(state: never, command: Command, context: never): Reply;
    query(state: never, query: Query, context: never): Reply;
  };
}

interface ByteClient extends PromiseCalls {
  machineSession(options?: SessionOptions): Promise<MachineSession>;
}

/**
 * Returns the encoders and the reply decoder for the machine that a node's `/status` response describes. Returns
 * undefined if that machine takes raw bytes.
 */
export function protocolOfStatus(status: Uint8Array): TypedProtocol | undefined {
  const { machine } = JSON.parse(new TextDecoder().decode(status)) as { machine?: MachineStatus };
  if (machine === undefined || machine.kind === 'raw') return undefined;
  if (machine.codec === null)
    throw new SynodError('ERR_SYNOD_CONFIG', 'The machine has a custom codec. Pass the machine to openClient.');
  return typedProtocol({
    ...(machine.codec === 'structured' && { codec: structured }),
    ...(machine.kind === 'store' && { state: 'store' }),
  });
}

export function typedClient(client: ByteClient, machine: { definition: object }): unknown {
  if (typeof machine?.definition !== 'object')
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid machine: expected the result of defineMachine.');
  const { encodeCommand: check, encodeQuery, decodeReply } = typedProtocol(machine.definition as CallerDefinition);
  // Validate the command locally, but send the original input instead of the schema's output. The node applies the
  // schema too, so a transform would otherwise run twice.
  const encodeCommand = (key: string, command: unknown): Uint8Array => {
    const checked = check(key, command);
    return (machine.definition as CallerDefinition).command === undefined ? checked : encodeQuery(key, command);
  };
  const calls: Record<PropertyKey, unknown> = {
    inBytes: client,
    propose: async (key: string, command: unknown, calling?: ProposeOptions) =>
      decodeReply(await client.propose(key, encodeCommand(key, command), calling)),
    read: async (key: string, query: unknown, calling?: ReadOptions) =>
      decodeReply(await client.read(key, encodeQuery(key, query), calling)),
    async machineSession(options: SessionOptions = {}): Promise<MachineSession<unknown, unknown>> {
      const { key = SESSION_KEY, token } = options;
      if (
        token !== undefined &&
        options.key === undefined &&
        (machine.definition as CallerDefinition).state === 'store'
      )
        throw new SynodError(
          'ERR_SYNOD_CONFIG',
          "A store-backed machine needs the session's key as well as its token.",
        );
      const session = await client.machineSession(options);
      return {
        ...session,
        propose: async (number, command, calling) =>
          decodeReply(await session.propose(number, encodeCommand(key, command), calling)),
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
