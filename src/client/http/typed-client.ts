/** A client whose `propose` and `read` take and return the values of a `defineMachine` machine. */
import type { PromiseCalls } from '../../api/calls.ts';
import type { ProposeOptions, ReadOptions, SessionOptions } from '../../api/options.ts';
import { SESSION_KEY } from '../../api/routing.ts';
import { type CallerDefinition, typedProtocol } from '../../api/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';
import type { MachineSession } from './machine-session.ts';

/** The part of a `defineMachine` result from which the types are inferred. */
export interface ClientMachine<Command, Query, Reply> {
  readonly definition: {
    apply(state: never, command: Command, context: never): Reply;
    query(state: never, query: Query, context: never): Reply;
  };
}

interface ByteClient extends PromiseCalls {
  machineSession(options?: SessionOptions): Promise<MachineSession>;
}

export function typedClient(client: ByteClient, machine: { definition: object }): unknown {
  if (typeof machine?.definition !== 'object')
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid machine: expected the result of defineMachine.');
  const { encodeCommand, encodeQuery, decodeReply } = typedProtocol(machine.definition as CallerDefinition);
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
  // Methods are bound to the client, because a proxy has no access to its private fields.
  return new Proxy(client, {
    get(target, name) {
      if (Object.hasOwn(calls, name)) return calls[name];
      const value = Reflect.get(target, name, target) as unknown;
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}
