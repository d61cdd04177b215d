/**
 * Loads a machine module by built-in name, path or URL, and checks that it has the methods that the engine calls.
 * Relative paths are resolved against the current directory.
 */
import { resolve } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { types } from 'node:util';
import {
  BUILTIN_MACHINES,
  KV_MACHINES,
  type MachineModule,
  type MachineOptions,
  type StateMachine,
} from '../api/state-machine.ts';
import { SynodError } from '../base/errors.ts';
import { moduleUrl } from '../platform/module-url.ts';

export type MachineFactory = MachineModule['createMachine'];

/** A raw module declares its identity by exporting `name` and `version`. */
type Declared = { name?: unknown; version?: unknown; state?: unknown };
type LoadedModule = Partial<MachineModule> &
  Declared & {
    default?: Partial<MachineModule> & { definition?: Declared; stateProblem?(options: unknown): string | undefined };
  };

/** What a data directory records about its machine. */
export interface MachineIdentity {
  kind: 'kv' | 'user' | 'store';
  name?: string;
  version: number;
}

export interface HostingOptions {
  /** The machine was added to a cluster that had kv data. */
  beganAsKv?: boolean | undefined;
  machineOptions?: unknown;
}

/** Exports of these names that have another type belong to the module, and are ignored. */
function declaredBy(module: LoadedModule): { name?: string; version: number } {
  const { name, version } = module.default?.definition ?? module;
  return {
    ...(typeof name === 'string' && { name }),
    version: Number.isSafeInteger(version) ? Math.max(0, version as number) : 0,
  };
}

export interface MachineDescription {
  identity: MachineIdentity;
  /** It was made by `defineMachine`. */
  isTyped: boolean;
  /** None of its commands can be mistaken for a kv command. */
  isDistinctFromKv: boolean;
  /** Why its initial state would not survive a snapshot. */
  stateProblem: string | undefined;
}

/** Loads a machine and reports what the engine checks before it opens a directory. */
export async function describeMachine(path: string, machineOptions?: unknown): Promise<MachineDescription> {
  const create = await loadMachine(path);
  const module = await importModule(path);
  const state = module.default?.definition?.state;
  const isTyped = module.default?.stateProblem !== undefined;
  const kind = KV_MACHINES.includes(path) ? 'kv' : isTyped && state === 'store' ? 'store' : 'user';
  const identity: MachineIdentity = { kind, ...declaredBy(module) };
  if (!isTyped) return { identity, isTyped, isDistinctFromKv: false, stateProblem: undefined };
  try {
    const { isDistinctFromKv = false } = create({ groupId: 0, replicaIndex: 0, machineOptions }) as {
      isDistinctFromKv?: boolean;
    };
    return { identity, isTyped, isDistinctFromKv, stateProblem: module.default?.stateProblem?.(machineOptions) };
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `init() of ${path} threw: ${String(cause)}`, { cause });
  }
}

const METHODS = ['apply', 'query', 'snapshot', 'restore'] as const;
/** The extensions of shared libraries on the platforms that have the addon. */
const LIBRARY = /\.(so|dylib)$/;
/** A scheme has at least two letters, so that a Windows drive letter does not match. */
const SCHEME = /^[a-z][a-z0-9+.-]+:/i;

/** Rejects with ERR_SYNOD_MACHINE_MODULE. The returned factory throws the same code if the machine is invalid. */
export async function loadMachine(name: string): Promise<MachineFactory> {
  const module = await importModule(name);
  const createMachine = module.createMachine ?? module.default?.createMachine;
  if (typeof createMachine !== 'function') {
    throw new SynodError(
      'ERR_SYNOD_MACHINE_MODULE',
      `${name} does not export a function createMachine, nor by default a machine of defineMachine.`,
    );
  }
  return (options) => {
    const machine = createMachine(options);
    checkMachine(name, machine);
    return machine;
  };
}

/** Loads a machine as a replica runs it: unless it accepts kv commands itself, it gets a kv sidecar. */
export async function loadHostedMachine(
  name: string,
  { beganAsKv = false, machineOptions }: HostingOptions = {},
): Promise<MachineFactory> {
  const create = await loadMachine(name);
  if (KV_MACHINES.includes(name)) return create;
  const { withKvSidecar } = (await import(moduleUrl('src/machine/kv/sidecar').href)) as Beside;
  const host = withKvSidecar(create, beganAsKv);
  const declared = declaredBy(await importModule(name));
  return (options) =>
    Object.assign(host(machineOptions === undefined ? options : { ...options, machineOptions }), { declared });
}

/** Returns the argument of `defineMachine` if the module's default export was made by it, and otherwise undefined. */
export async function definitionOf(name: string): Promise<unknown> {
  return (await importModule(name)).default?.definition;
}

/** The sidecar is imported on demand, like the built-in machines, so the replica code does not depend on kv. */
interface Beside {
  withKvSidecar(create: MachineFactory, beganAsKv: boolean): MachineFactory;
}

async function importModule(name: string): Promise<LoadedModule> {
  if (LIBRARY.test(name)) return { createMachine: (options) => openLibrary(name, options) };
  try {
    return (await import(urlOf(name))) as LoadedModule;
  } catch (cause) {
    if (cause instanceof SynodError) throw cause;
    const isOutOfFiles = ['EMFILE', 'ENFILE'].includes((cause as NodeJS.ErrnoException | undefined)?.code ?? '');
    const remedy = isOutOfFiles ? '. Too many files are open: raise the limit (ulimit -n, LimitNOFILE)' : '';
    throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `${name} cannot be loaded: ${String(cause)}${remedy}`, { cause });
  }
}

/** Opens the machine in a shared library (native/include/synod_machine.h). */
function openLibrary(name: string, { openNative }: MachineOptions): StateMachine {
  const path = name.startsWith('file:') ? fileURLToPath(name) : resolve(name);
  const machine = openNative?.(path) ?? 'nothing here can open it';
  if (typeof machine !== 'string') return machine;
  throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `${path} cannot be used as a state machine: ${machine}.`);
}

function urlOf(name: string): string {
  if (Object.hasOwn(BUILTIN_MACHINES, name)) return moduleUrl(BUILTIN_MACHINES[name]).href;
  return SCHEME.test(name) ? name : pathToFileURL(name).href;
}

function checkMachine(name: string, machine: StateMachine | undefined): void {
  const missing = METHODS.filter((method) => typeof machine?.[method] !== 'function');
  if (types.isAsyncFunction(machine?.apply))
    throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `apply of ${name} is async, but a machine must be synchronous.`);
  if (missing.length === 0) return;
  throw new SynodError('ERR_SYNOD_MACHINE_MODULE', `The machine that ${name} makes lacks ${missing.join(', ')}.`);
}
