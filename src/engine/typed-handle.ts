/**
 * Wraps a handle for a machine made by `defineMachine`, so that callers pass and receive JavaScript values instead of
 * bytes. The underlying handle is not modified, because the client endpoints, the kv store and the recipes still call
 * it with bytes.
 */

import { proposeMany } from '../api/batch.ts';
import { callQuery, PromiseReceiver, senderOf } from '../api/calls.ts';
import type { CommandOptions, ProposeOptions, ReadOptions } from '../api/options.ts';
import type { MachineCalls, TryPropose } from '../api/typed-calls.ts';
import { type CallerDefinition, typedProtocol } from '../api/typed-protocol.ts';
import { proposeValue, refuseUnknownOption } from '../client/machine-call.ts';
import type { Machine } from '../machine/define-machine.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: a machine of any types
export type AnyMachine = Machine<any, any, any, any, any>;

/** The typed calls of `M`, which is the type of a machine or of a module whose default export is one. */
export type TypedCalls<M> = M extends { default: infer Default }
  ? TypedCalls<Default>
  : // biome-ignore lint/suspicious/noExplicitAny: reason: the state does not matter here
    M extends Machine<infer Command, infer Query, infer Reply, any, infer Answer>
    ? MachineCalls<Command, Query, Reply, Answer> & { tryPropose: TryPropose<Command, Reply> }
    : never;

/** `Handle` with typed calls if `M` is a `defineMachine` machine, and otherwise `Handle` itself. */
export type Opened<Handle, M> = M extends AnyMachine | { default: AnyMachine }
  ? Omit<Handle, 'propose' | 'proposeMany' | 'tryPropose' | 'read'> &
      TypedCalls<M> & {
        /** The underlying untyped handle, whose commands and replies are raw bytes. */
        readonly inBytes: Handle;
      }
  : Handle;

interface ByteCalls extends Partial<AsyncDisposable> {
  propose(key: string, command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array>;
  tryPropose(key: string, command: Uint8Array, options?: unknown): Promise<Uint8Array> | undefined;
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array>;
}

/**
 * Returns a wrapper of `handle` that encodes commands and queries and decodes replies. `definition` is the object that
 * was passed to `defineMachine`; if it is undefined, `handle` itself is returned.
 */
export function typedHandle<Handle extends ByteCalls>(handle: Handle, definition: unknown): Handle {
  if (definition === undefined) return handle;
  // The handle has private fields, so its methods must be bound to it rather than to the proxy.
  const bound = new Proxy(handle, {
    get(target, name) {
      const value = Reflect.get(target, name, target) as unknown;
      return typeof value === 'function' ? value.bind(target) : value;
    },
    set: (target, name, value) => Reflect.set(target, name, value),
  });
  // The typed calls are own properties, so that looking them up does not pass through the proxy.
  const calls = {
    ...callsOf(handle, definition as CallerDefinition),
    inBytes: handle,
    // `await using` on Node.js 24 does not accept a bound function.
    [Symbol.asyncDispose]: () => handle[Symbol.asyncDispose]?.(),
  };
  return Object.create(bound, Object.getOwnPropertyDescriptors(calls)) as Handle;
}

function callsOf(handle: ByteCalls, definition: CallerDefinition): Record<string, unknown> {
  const protocol = typedProtocol(definition, true);
  const { encodeCommand, encodeQuery, decodeReply } = protocol;
  const sender = senderOf(handle);
  const receiver = new PromiseReceiver((bytes, offset, length) => decodeReply(bytes, offset, length));
  return {
    propose: (key: string, command: unknown, options?: CommandOptions) =>
      proposeValue(sender, protocol, receiver, key, command, options),
    proposeMany: (entries: Iterable<readonly [string, unknown]>, options?: ProposeOptions) =>
      proposeMany(sender, entries, options, encodeCommand, receiver.decode),
    tryPropose(key: string, command: unknown, options?: unknown) {
      try {
        return handle.tryPropose(key, encodeCommand(key, command), options)?.then(decodeReply);
      } catch (error) {
        return Promise.reject(error);
      }
    },
    read(key: string, query: unknown, options?: ReadOptions) {
      const unknownOption = refuseUnknownOption('read', options);
      if (unknownOption !== undefined) return Promise.reject(unknownOption);
      try {
        return callQuery(sender, key, encodeQuery(key, query), receiver, options);
      } catch (error) {
        return Promise.reject(error);
      }
    },
  };
}
