/** A client whose `propose` and `read` take and return the values of a `defineMachine` machine. */
import type { PromiseCalls } from '../../api/calls.ts';
import type { ProposeOptions, ReadOptions } from '../../api/options.ts';
import { type CallerDefinition, typedProtocol } from '../../api/typed-protocol.ts';
import { SynodError } from '../../base/errors.ts';

/** The part of a `defineMachine` result from which the types are inferred. */
export interface ClientMachine<Command, Query, Reply> {
  readonly definition: {
    apply(state: never, command: Command, context: never): Reply;
    query(state: never, query: Query, context: never): Reply;
  };
}

export function typedClient(client: PromiseCalls, machine: { definition: object }): unknown {
  if (typeof machine?.definition !== 'object')
    throw new SynodError('ERR_SYNOD_CONFIG', 'Invalid machine: expected the result of defineMachine.');
  const { encodeCommand, encodeQuery, decodeReply } = typedProtocol(machine.definition as CallerDefinition);
  const calls: Record<PropertyKey, unknown> = {
    inBytes: client,
    propose: async (key: string, command: unknown, calling?: ProposeOptions) =>
      decodeReply(await client.propose(key, encodeCommand(key, command), calling)),
    read: async (key: string, query: unknown, calling?: ReadOptions) =>
      decodeReply(await client.read(key, encodeQuery(key, query), calling)),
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
