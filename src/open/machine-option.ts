/**
 * Turns a machine that is passed as a value into the URL of the module that defines it. Worker threads load that module,
 * so it must export this machine, must not have changed since, and must not be part of the program that opens it.
 */
import { realpathSync } from 'node:fs';
import { createRequire } from 'node:module';
import { isAbsolute } from 'node:path';
import { fileURLToPath } from 'node:url';
import { SynodError } from '../base/errors.ts';
import type { Engine } from '../handles/engine.ts';
import type { AnyMachine, Opened } from '../handles/typed-handle.ts';
import { callersOf, type Origin, originOf, urlOfScript } from '../machine/environment/origin.ts';
import { type CodeFiles, changedFiles, codeChanged, readCode } from '../machine/environment/pinned-code.ts';
import { exportsOf, type GivenMachine, overridingMachine } from '../machine/hosting/load.ts';

/**
 * `Options` whose `machine` may also be the imported machine `M`.
 *
 * @category Unpromised
 */
export type WithMachine<Options, M> = Omit<Options, 'machine'> & {
  /**
   * The state machine: a result of `defineMachine`, or the path or URL of its module. Except in a test cluster, the
   * result must be imported from a file of its own. The default is `'kv'`, the built-in store.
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

const OWN_FILE =
  "Define the machine in a file of its own, and make it the default export. Import it, or pass that file's path as " +
  'machine. In a bundled program, build that file separately, and pass the path of the result.';

function refusal(cause: string, remedy = OWN_FILE): SynodError {
  return new SynodError('ERR_SYNOD_MACHINE_MODULE', `${cause}. ${remedy}`);
}

/** Returns the result of `defineMachine` that `options` hold, alone or as the default export of a module. */
export function machineValueOf(options: WithMachine<object, unknown> | undefined): AnyMachine | undefined {
  const value = options?.machine as { default?: unknown } | undefined;
  const machine = originOf(value) === undefined ? value?.default : value;
  if (originOf(machine) !== undefined) return machine as AnyMachine;
  if (typeof value === 'object' && value !== null && !(value instanceof URL)) throw notDefined();
  return undefined;
}

/**
 * Returns the URL from which workers load `machine`, or throws ERR_SYNOD_MACHINE_MODULE. Call it before the first `await`
 * of an open, while the caller is on the stack. `checkMachine` must then resolve before a worker starts.
 */
export function locateMachine(machine: AnyMachine): string {
  const origin = originOf(machine) as Origin;
  const refused = refusalToLoad(origin, codeOf(origin));
  if (refused !== undefined) throw refused;
  return urlOfScript(origin.script);
}

/** Rejects with ERR_SYNOD_MACHINE_MODULE if workers would find other code or another machine at its URL. */
export async function checkMachine(machine: AnyMachine): Promise<void> {
  const origin = originOf(machine) as Origin;
  const [changed] = origin.code === undefined ? [] : changedFiles(origin.code);
  if (changed !== undefined) throw codeChanged(changed);
  await checkExport(machine, origin, urlOfScript(origin.script));
}

/** Prepares a machine for the calling thread. Only the threads of `openPort` need its module, if it has one. */
export function giveMachine(machine: AnyMachine): GivenMachine {
  const origin = originOf(machine) as Origin;
  const code = codeOf(origin);
  const files = origin.site !== '' && refusalToLoad(origin, code) === undefined ? code : { url: '', hashes: {} };
  return { name: urlOfScript(origin.script) || 'the machine', machine, files, site: origin.site };
}

const codeOf = ({ code, script }: Origin): CodeFiles => code ?? readCode(urlOfScript(script));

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

/** Returns an error if another thread cannot import the machine's module, or would then run the program again. */
function refusalToLoad({ script }: Origin, { hashes }: CodeFiles): SynodError | undefined {
  const file = fileOf(script);
  if (file === undefined)
    return refusal(
      `The machine is defined in ${script || 'evaluated code'}, which is not a file that workers can load`,
    );
  const again = 'which each worker thread would run again';
  const entry = entryFile();
  if (file === entry) return refusal(`The machine is defined in ${file}, the program's entry or bundle, ${again}`);
  const callers = callersOf(refusalToLoad).map(fileOf);
  if (callers.includes(file)) return refusal(`The machine is defined in ${file}, the file that opens it, ${again}`);
  const imported = [entry, ...callers].find((path) => path !== undefined && path in hashes);
  if (imported === undefined) return undefined;
  return refusal(
    `The machine of ${file} imports ${imported}, a part of the program that opens it, ${again}`,
    "Move what they share to a third file. If that file is safe to run again, pass the machine's path instead.",
  );
}

async function checkExport(machine: AnyMachine, origin: Origin, url: string): Promise<void> {
  const exports = await exportsOf(url);
  const file = fileURLToPath(url);
  if (exports['default'] !== machine && !isEvaluatedAgain(machine, origin, exports['default']))
    throw refusal(`${file} defines the machine, but does not export it as its default or only machine`);
  if (overridingMachine(exports, { groupId: 0, replicaIndex: 0 }) === undefined) return;
  throw refusal(
    `${file} also exports a raw machine as createMachine, which workers would run instead`,
    "Rename that export, or pass the module's path to run it.",
  );
}

/** True if `value` is `machine` in another evaluation of its module. */
function isEvaluatedAgain(machine: AnyMachine, origin: Origin, value: unknown): boolean {
  const other = originOf(value);
  if (other === undefined || other.site !== origin.site || other.site === '') return false;
  // Node.js evaluates each URL only once.
  if (other.script === origin.script && other.script.startsWith('file:')) return false;
  const { name, version } = (value as AnyMachine).definition;
  return name === machine.definition.name && version === machine.definition.version;
}
