/**
 * Tells a machine's own code from its libraries. Its own is every file outside `node_modules`, and every package that
 * has defined the machine or one of its kinds.
 *
 * Replicas must agree, so a package is known only by its name. Its path depends on the node's system, its package manager
 * and the place of the installation. For the same reason, the other machines of a thread play no part.
 */
import { originOf } from './origin.ts';

const APPLICATION = '';
const NODE = 'node:';
const INNERMOST_PACKAGE = /^(?:.*\/)?node_modules\/((?:@[^/]+\/)?[^/]+)/s;

/** Returns the name of the package that holds a script, which is a URL or a path of any system. */
export function packageOf(script: string): string {
  if (script.startsWith(NODE)) return NODE;
  // Loaders append queries to URLs, and those may hold paths.
  const path = script.startsWith('file:') ? script.split(/[?#]/, 1)[0] : script.replaceAll('\\', '/');
  return INNERMOST_PACKAGE.exec(path)?.[1] ?? APPLICATION;
}

/** Synod's own frames look like the application's where it is linked, so they must where it is installed too. */
const ALWAYS_OWN: ReadonlySet<string> = new Set([APPLICATION, packageOf(import.meta.url)]);

const ownPackages = new WeakMap<object, ReadonlySet<string>>();

export const ownPackagesOf = (definition: object): ReadonlySet<string> => ownPackages.get(definition) ?? ALWAYS_OWN;

/** Adds the packages that have defined `machine` and `kinds` to the machine's own code, and returns the machine. */
export function noteOwnCode<Machine extends { definition: unknown }>(machine: Machine, kinds: unknown[] = []): Machine {
  const definition = machine.definition as object;
  const scripts = [machine, ...kinds].map(originOf).flatMap((origin) => [origin?.caller ?? '', origin?.script ?? '']);
  const packages = new Set(scripts.map(packageOf));
  // It calls `defineMachine` if that is passed as a callback.
  packages.delete(NODE);
  ownPackages.set(definition, packages.union(ownPackagesOf(definition)));
  return machine;
}
