/**
 * Wraps a user machine's `exportByKey` and `importByKey` in one interface for resharding, whether the machine works on
 * bytes or was made by `defineMachine`. The methods run on temporary instances of the machine on the builder
 * thread (builder-thread.ts).
 */

import { types } from 'node:util';
import { isMainThread } from 'node:worker_threads';
import { isStoreBacked, type MachineIdentity } from '../../api/machine-identity.ts';
import { BUILTIN_MACHINES, type StateMachine } from '../../api/state-machine.ts';
import type { MachineDefinition } from '../../machine/define-machine.ts';
import { installEnvironment } from '../../machine/environment/determinism.ts';
import type { PinnedCode } from '../../machine/environment/pinned-code.ts';
import type { OwnMachine } from '../../machine/hosting/adapt-machine.ts';
import { definitionOf, describeMachine, loadMachine } from '../../machine/hosting/load.ts';
import { stepsOf } from '../../machine/hosting/restore-steps.ts';
import { checkedChunk } from '../../replica/apply/image-chain.ts';
import { cannotReshard } from '../refusals.ts';

export type Entry = readonly [key: string, value: unknown];

/**
 * A temporary instance of a user's state machine, used during resharding to export or import the state of one shard.
 */
export interface KeyedInstance {
  restore(chunks: readonly Uint8Array[]): Generator<void>;
  entries(): Iterable<Entry>;
  add(entry: Entry, shiftMs: number): void;
  snapshot(): Iterable<Uint8Array>;
  /** Returns a plain state. A raw machine lacks this, and equal states of it may have different bytes. */
  state?(): unknown;
  /** Hashes the values of a plain state. The result is undefined for a state that can only be compared as bytes. */
  hash(): Generator<void, number | undefined>;
}

export interface KeyedMachine {
  /** Returns a temporary instance of the state machine in its initial state. */
  create(shard: number): KeyedInstance;
}

interface OwnerModule {
  path: string;
  machineOptions: unknown;
  code: PinnedCode | undefined;
}

/** What resharding must know about the state machine that wrote the snapshots. */
export interface ImageOwner {
  /**
   * The kind of state machine: the built-in kv machine, a user machine that keeps its state in the kv store ('store'),
   * or a user machine with its own state ('user'). An unknown machine is treated as 'store', so its snapshots can be
   * resharded only if they contain nothing but kv keys.
   */
  kind: 'kv' | 'store' | 'user';
  /** The name and version of the user machine, if the caller supplied its module. */
  identity?: MachineIdentity;
  /** The code that `hostImageOwner` loads. It is set only if `kind` is 'user'. */
  module?: OwnerModule;
  /** Exports and imports the machine's state by key. `hostImageOwner` sets it. */
  keyed?: KeyedMachine;
  /** True if a backup's first line names the machine. A shard may have switched to another after that was written. */
  isNamedByBackup?: boolean;
}

type Definition = MachineDefinition<unknown, unknown, unknown, unknown>;
const METHODS = ['exportByKey', 'importByKey'] as const;
/**
 * Matches the path of a machine that is a native shared library. Such a machine has no `exportByKey` and `importByKey`.
 */
const LIBRARY = /\.(so|dylib)$/;

/**
 * Describes a machine for resharding, in a form that can be sent to another thread. Rejects with ERR_SYNOD_RESHARD if
 * its state cannot be split by key. `running` is the code that the process has opened; any other code is then refused.
 */
export async function loadImageOwner(path: string, machineOptions: unknown, running?: PinnedCode): Promise<ImageOwner> {
  if (path === 'kv') return { kind: 'kv' };
  if (Object.hasOwn(BUILTIN_MACHINES, path) || LIBRARY.test(path))
    throw cannotReshard(`the machine '${path}' has no exportByKey and importByKey, so its state cannot be split.`);
  const { identity, code } = await describeMachine(running?.url ?? path, machineOptions);
  if (running !== undefined) await definitionOf(path, running);
  if (isStoreBacked(identity)) return { kind: 'store', identity };
  const module = { path, machineOptions, code };
  const { create, definition } = await loadModule(module);
  checkMethods(path, definition ?? create(0));
  return { kind: 'user', identity, module };
}

/** Gives this thread the environment of the cluster's workers, and loads the machine's code in it. */
export async function hostImageOwner(owner: ImageOwner, timeZone: string | undefined): Promise<ImageOwner> {
  const { module, identity } = owner;
  if (module === undefined) return owner;
  // Tests and simulators build in the main thread, whose globals are not ours.
  if (!isMainThread) installEnvironment(timeZone);
  const { create, definition } = await loadModule(module);
  return { ...owner, keyed: keyedMachine(create, identity?.version ?? 0, definition, module.machineOptions) };
}

async function loadModule({ path, machineOptions, code }: OwnerModule) {
  const definition = (await definitionOf(path, code)) as Definition | undefined;
  const createMachine = await loadMachine(code?.url ?? path);
  const create = (groupId: number): StateMachine =>
    createMachine({ groupId, replicaIndex: 0, ...(machineOptions !== undefined && { machineOptions }) });
  return { create, definition };
}

function checkMethods(path: string, machine: Definition | StateMachine): void {
  const missing = METHODS.filter((method) => typeof machine[method] !== 'function');
  if (missing.length > 0) {
    throw cannotReshard(
      `the machine ${path} has no ${missing.join(' and no ')}. Implement exportByKey and importByKey, or keep its state in the store (state: 'store').`,
    );
  }
  const asynchronous = METHODS.find((method) => types.isAsyncFunction(machine[method]));
  if (asynchronous !== undefined) throw cannotReshard(`${asynchronous} of ${path} is async, but must be synchronous.`);
}

/**
 * Wraps a user machine for resharding. `definition` is given if the machine was made by `defineMachine`; its exported
 * entries are then JavaScript values instead of bytes.
 */
export function keyedMachine(
  createMachine: (shard: number) => StateMachine,
  version: number,
  definition?: Definition,
  options?: unknown,
): KeyedMachine {
  const create = (shard: number): KeyedInstance => {
    const machine = createMachine(shard) as OwnMachine & { state?: unknown };
    if (version > 0) machine.migrate?.(0, version, true);
    if (machine.plainState !== undefined) machine.plainState.mustBeExact = true;
    const common = {
      restore: (chunks: readonly Uint8Array[]) =>
        stepsOf(version > 0 ? machine.restore(chunks, version) : machine.restore(chunks)),
      *snapshot() {
        for (const chunk of machine.snapshot()) yield checkedChunk(chunk);
      },
      *hash() {
        const plain = definition && machine.plainState;
        return plain && (yield* plain.fingerprint()).hash;
      },
    };
    if (definition === undefined) {
      return {
        ...common,
        entries: () => copied(machine.exportByKey?.() as Iterable<Entry>),
        add: ([key, value], shiftMs) => machine.importByKey?.(key, value as Uint8Array, shiftMs),
      };
    }
    return {
      ...common,
      state: () => machine.state,
      entries: () => definition.exportByKey?.(machine.state, { version, options }) as Iterable<Entry>,
      add: ([key, value], shiftMs) =>
        definition.importByKey?.(machine.state, key, value, { version, options, shiftMs }),
    };
  };
  return { create };
}

/**
 * Yields a copy of each exported entry, because a byte-level machine may reuse one entry's buffer for the next entry.
 */
function* copied(entries: Iterable<Entry>): Generator<Entry> {
  for (const [key, value] of entries) {
    if (!types.isUint8Array(value)) throw new TypeError(`The entry of ${String(key)} is not a Uint8Array.`);
    yield [key, new Uint8Array(value)];
  }
}
