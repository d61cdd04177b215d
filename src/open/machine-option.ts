/**
 * Turns a machine that is passed as a value into the URL of the file that defines it. Worker threads load that file, so
 * it must export this machine, and must not be part of the program that opens it.
 */
import { realpathSync } from 'node:fs';
import { createRequire } from 'node:module';
import { isAbsolute } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { SynodError } from '../base/errors.ts';
import type { Engine } from '../engine/engine.ts';
import type { AnyMachine, Opened } from '../engine/typed-handle.ts';
import { callersOf, type Origin, originOf } from '../machine/environment/origin.ts';
import { readCode } from '../machine/environment/pinned-code.ts';
import { exportsOf } from '../machine/hosting/load.ts';

/** `Options` whose `machine` may also be the imported machine `M`. */
export type WithMachine<Options, M> = Omit<Options, 'machine'> & {
  /**
   * The state machine: the result of `defineMachine`, imported from a file of its own, or the path or URL of its
   * module. The default is `'kv'`, the built-in store.
   */
  machine?: string | URL | (M & (AnyMachine | { default: AnyMachine })) | undefined;
};

/**
 * The handle that `openCluster`, `openNode` or `openTestCluster` returns for the machine `M`. It lacks the methods in which
 * they differ, such as `status`; `Opened<Cluster, M>` and `Opened<Node, M>` have those too.
 *
 * @example
 * const deposit = (wallets: MachineHandle<typeof wallet>) => wallets.propose('ann', { type: 'deposit', amount: 5 });
 */
export type MachineHandle<M> = Opened<Engine, M>;

interface GivenMachine {
  machine: AnyMachine;
  origin: Origin;
  url: string;
}

const OWN_FILE =
  'Define the machine in a file of its own, make it the default export, and import it. In a bundled program, build ' +
  'that file separately, and pass its path as machine.';

function refusal(cause: string, remedy = OWN_FILE): SynodError {
  return new SynodError('ERR_SYNOD_MACHINE_MODULE', `${cause}. ${remedy}`);
}

/**
 * Returns `options` with a URL in place of a machine, and `checkMachine`, which must resolve before a worker starts. Call
 * it before the first `await` of an open, while the caller is on the stack.
 */
export function locateMachine<Options>(options: WithMachine<Options, unknown>): {
  located: Options;
  checkMachine(): Promise<void>;
} {
  const value = (options as { machine?: { default?: unknown } } | undefined)?.machine;
  const machine = (originOf(value) === undefined ? value?.default : value) as AnyMachine;
  const origin = originOf(machine);
  if (origin === undefined) {
    if (typeof value === 'object' && value !== null && !(value instanceof URL)) throw notDefined();
    return { located: options as Options, checkMachine: async () => {} };
  }
  const file = fileOf(origin.script);
  if (file === undefined)
    throw refusal(
      `The machine is defined in ${origin.script || 'evaluated code'}, which is not a file that workers can load`,
    );
  const url = origin.script.startsWith('file:') ? origin.script : pathToFileURL(file).href;
  refuseApplication(file, url);
  return {
    located: { ...options, machine: url } as Options,
    checkMachine: () => checkExport({ machine, origin, url }),
  };
}

function notDefined(): SynodError {
  const text =
    'Invalid machine: this object is not a result of defineMachine. Pass that result, or the path or URL of its module.';
  return new SynodError('ERR_SYNOD_CONFIG', text);
}

/** Returns the real path of a script, or undefined if it is not a file. */
function fileOf(script: string): string | undefined {
  try {
    const path = script.startsWith('file:') ? fileURLToPath(script) : script;
    return isAbsolute(path) ? realpathSync(path) : undefined;
  } catch {
    return undefined;
  }
}

function entryFile(): string | undefined {
  const [, entry = ''] = process.argv;
  try {
    // `node app` leaves out the extension, and `node .` the whole name.
    return isAbsolute(entry) ? fileOf(createRequire(entry).resolve(entry)) : undefined;
  } catch {
    return undefined;
  }
}

function refuseApplication(file: string, url: string): void {
  const again = 'which each worker thread would run again';
  const entry = entryFile();
  if (file === entry) throw refusal(`The machine is defined in ${file}, the program's entry or bundle, ${again}`);
  const callers = callersOf(refuseApplication).map(fileOf);
  if (callers.includes(file)) throw refusal(`The machine is defined in ${file}, the file that opens it, ${again}`);
  const { hashes } = readCode(url);
  const imported = [entry, ...callers].find((path) => path !== undefined && path in hashes);
  if (imported === undefined) return;
  throw refusal(
    `The machine of ${file} imports ${imported}, a part of the program that opens it, ${again}`,
    "Move what they share to a third file. If that file is safe to run again, pass the machine's path instead.",
  );
}

async function checkExport(given: GivenMachine): Promise<void> {
  const exports = await exportsOf(given.url);
  if (exports['default'] === given.machine) return;
  const [match, ...others] = new Set(Object.values(exports).filter((value) => isSameDefinition(given, value)));
  if (match !== undefined && match === exports['default'] && others.length === 0) return;
  throw refusal(
    `${fileURLToPath(given.url)} defines the machine, but does not export it as its default or only machine`,
  );
}

/** True if `value` seems to be the given machine, evaluated again. Vitest, for one, evaluates its own copy of a module. */
function isSameDefinition({ machine, origin }: GivenMachine, value: unknown): boolean {
  const other = originOf(value);
  // Node.js evaluates each URL only once.
  if (other === undefined || (other.script === origin.script && other.script.startsWith('file:'))) return false;
  const { name, version } = (value as AnyMachine).definition;
  return (
    other.functions === origin.functions && name === machine.definition.name && version === machine.definition.version
  );
}
