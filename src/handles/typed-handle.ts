/**
 * Wraps a handle for a machine made by `defineMachine`, so that callers pass and receive JavaScript values instead of
 * bytes. The underlying handle keeps its calls, because the client endpoints, the kv store and the recipes still call
 * it with bytes.
 */

import { EventEmitter } from 'node:events';
import { proposeMany } from '../api/batch.ts';
import { callQuery, senderOf } from '../api/calls.ts';
import { refuseOptions } from '../api/option-names.ts';
import type { CallOptions, CommandOptions, ReadOptions } from '../api/options.ts';
import { OPTION_NAMES } from '../api/options.ts';
import { hasTransactions, needsTransactions } from '../api/transactions-option.ts';
import type { MachineCalls, SubscribeCall, SubscribeOptions, TryPropose } from '../api/typed-calls.ts';
import type {
  AtomicCalls,
  CalledKinds,
  FirstParts,
  IndexCall,
  KindCall,
  KindCalls,
  KindsOf,
} from '../api/typed-kinds.ts';
import type { Machine } from '../machine/define-machine.ts';
import type { AnyDefinition } from '../machine/definition/machine-definition.ts';
import { hasIndexes } from '../machine/indexes/declarations.ts';
import { AtomicSender, checkedEntries, type Entry } from '../machine-calls/atomic-calls.ts';
import { describe } from '../machine-calls/describe.ts';
import { dropPartition } from '../machine-calls/drop-partition.ts';
import type { EntityCalls } from '../machine-calls/entity-calls.ts';
import { needsStore, openIndex } from '../machine-calls/index-reader.ts';
import { IndexAwaitingSender } from '../machine-calls/index-wait.ts';
import { proposeValue } from '../machine-calls/machine-call.ts';
import { type RestorePorts, restorePartition } from '../machine-calls/restore-partition.ts';
import { QuerySubscription } from '../machine-calls/subscription.ts';
import type { ByteHost } from '../store/kv-calls.ts';
import { commandReceiver, decodeOfCommand } from '../wire/command-replies.ts';
import { type CallerDefinition, TypedReceiver, typedProtocol } from '../wire/typed-protocol.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: a machine of any types
export type AnyMachine = Machine<any, any, any, any, any>;

/** The typed calls of `M`, which is the type of a machine or of a module whose default export is one. */
export type TypedCalls<M> = M extends { default: infer Default }
  ? TypedCalls<Default>
  : M extends { '~kinds': unknown }
    ? KindCalls<CalledKinds<M>> &
        IndexCall<CalledKinds<M>, FirstParts<M>> &
        AtomicCalls<CalledKinds<M>> & { tryPropose: KindCall<CalledKinds<M>, 'apply', never, undefined> }
    : // biome-ignore lint/suspicious/noExplicitAny: reason: the state does not matter here
      M extends Machine<infer Command, infer Query, infer Reply, any, infer Answer>
      ? MachineCalls<Command, Query, Reply, Answer> &
          SubscribeCall<Query, Answer> &
          IndexCall<KindsOf<M>> &
          AtomicCalls<KindsOf<M>> & { tryPropose: TryPropose<Command, Reply> }
      : never;

/**
 * `Handle` with typed calls if `M` is a `defineMachine` machine, and otherwise `Handle` itself.
 *
 * @category Unpromised
 */
export type Opened<Handle, M> = 0 extends 1 & M
  ? Handle
  : M extends AnyMachine | { default: AnyMachine }
    ? Omit<Handle, 'propose' | 'proposeMany' | 'tryPropose' | 'read'> &
        TypedCalls<M> &
        EntityCalls & {
          /** The underlying untyped handle, whose commands and replies are raw bytes. */
          readonly inBytes: Handle;
        }
    : Handle;

interface ByteCalls extends ByteHost, Partial<AsyncDisposable> {
  tryPropose(key: string, command: Uint8Array, options?: unknown): Promise<Uint8Array> | undefined;
}

/**
 * Returns a wrapper of `handle` that encodes commands and queries and decodes replies. `definition` is the object that
 * was passed to `defineMachine`; if it is undefined, `handle` itself is returned. `machine` says where its code is.
 */
export function typedHandle<Handle extends ByteCalls & EventEmitter>(
  handle: Handle,
  definition: unknown,
  machine?: RestorePorts['machine'],
): Handle {
  if (definition === undefined) return handle;
  // The handle has private fields, so its methods must be bound to it rather than to the proxy. Those of
  // EventEmitter stay unbound, so that `on` and its relatives return the wrapper.
  const bound = new Proxy(handle, {
    get(target, name) {
      const value = Reflect.get(target, name, target) as unknown;
      return typeof value === 'function' && !Object.hasOwn(EventEmitter.prototype, name) ? value.bind(target) : value;
    },
    set: (target, name, value) => Reflect.set(target, name, value),
  });
  // The typed calls are own properties, so that looking them up does not pass through the proxy.
  const calls = {
    ...callsOf(handle, definition as CallerDefinition, machine),
    inBytes: handle,
  };
  const typed = Object.create(bound, Object.getOwnPropertyDescriptors(calls)) as Handle;
  // Listeners get the wrapper as `this`.
  Object.defineProperty(handle, 'emit', { value: handle.emit.bind(typed), configurable: true, writable: true });
  return typed;
}

function callsOf(
  handle: ByteCalls,
  definition: CallerDefinition,
  machine: RestorePorts['machine'],
): Record<string, unknown> {
  const protocol = typedProtocol(definition, true);
  const { encodeCommand, encodeQuery } = protocol;
  const sender = senderOf(handle);
  const receiver = new TypedReceiver(() => protocol);
  const ofCommands = commandReceiver(() => protocol);
  const decodeReply = (bytes: Uint8Array): unknown => decodeOfCommand(protocol, bytes);
  const mayAwaitIndex = hasTransactions(definition) && hasIndexes(definition as AnyDefinition);
  const { state, onTimer } = definition as AnyDefinition;
  // A query also waits for the restore of its partition, and for the timers of an outage if the backlog delays them.
  const mayWait = mayAwaitIndex || protocol.isPartitioned || (state === 'store' && onTimer !== undefined);
  const querier = mayWait ? new IndexAwaitingSender(handle) : sender;
  const atomic = hasTransactions(definition) ? new AtomicSender(querier, protocol) : undefined;
  return {
    propose: (key: string, command: unknown, options?: CommandOptions) =>
      proposeValue(sender, protocol, ofCommands, key, command, options),
    proposeMany: (entries: Iterable<readonly [string, unknown]>, options?: CallOptions) =>
      proposeMany(sender, entries, options, encodeCommand, ofCommands.decode),
    tryPropose(key: string, command: unknown, options?: unknown) {
      try {
        return handle.tryPropose(key, encodeCommand(key, command), options)?.then(decodeReply);
      } catch (error) {
        return Promise.reject(error);
      }
    },
    read(key: string, query: unknown, options?: ReadOptions) {
      const refusal = refuseOptions('read', options, OPTION_NAMES.read);
      if (refusal !== undefined) return Promise.reject(refusal);
      try {
        return callQuery(querier, key, encodeQuery(key, query), receiver, options);
      } catch (error) {
        return Promise.reject(error);
      }
    },
    proposeAtomic(entries: Iterable<Entry>, options?: CommandOptions) {
      try {
        if (atomic === undefined) throw needsTransactions();
        return atomic.propose(checkedEntries('proposeAtomic', entries, options), options);
      } catch (error) {
        return Promise.reject(error);
      }
    },
    async readAtomic(entries: Iterable<Entry>, options?: ReadOptions) {
      if (atomic === undefined) throw needsTransactions();
      return atomic.read(checkedEntries('readAtomic', entries, options), options);
    },
    describe: (key: string, options?: CallOptions) => describe(handle, protocol, key, options),
    dropPartition: (name: string, options?: CallOptions) => dropPartition(handle, name, options),
    restorePartition: (name: string, file: string, options?: CallOptions) =>
      restorePartition(handle, name, file, options, { machine }),
    index: (name: string) =>
      openIndex(handle, name, async () => (protocol.isStoreBacked ? protocol : Promise.reject(needsStore()))),
    subscribe(key: string, query: unknown, options?: SubscribeOptions) {
      // The query is encoded now, because the caller may change it. The first `next()` reports a failure.
      const encoded = (async () => ({ protocol, payload: new Uint8Array(encodeQuery(key, query)) }))();
      encoded.catch(() => {});
      return new QuerySubscription(handle, key, () => encoded, options);
    },
  };
}
