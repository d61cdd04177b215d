/** How directories, snapshots and handshakes name a state machine, and which machines may share data. */

export interface MachineIdentity {
  kind: 'kv' | 'user' | 'store';
  name?: string | undefined;
  version: number;
  /** The machine was added to a cluster that ran kv alone, so the start of the log holds unmarked kv commands. */
  beganAsKv?: boolean | undefined;
}

/** What a node says about its machine in the handshake. `version` is that of its code. */
export interface AnnouncedMachine extends MachineIdentity {
  optionsHash: string;
  /** The highest version that one of its shards has switched to. */
  activeVersion: number;
  /** False while the machine is still being added to kv data, so that members may run kv alone. */
  isInstalled: boolean;
}

/** The longest name in UTF-16 units. It must fit the handshake. */
export const MACHINE_NAME_LENGTH_MAX = 64;

export function machineLabel({ kind, name, version }: MachineIdentity): string {
  if (kind === 'kv') return 'the kv machine';
  const what = kind === 'store' ? 'store-backed machine' : 'user machine';
  return `${name === undefined ? `an unnamed ${what}` : `the ${what} '${name}'`} (version ${version})`;
}

/** True unless the kinds or names differ. A missing name matches any, so that a machine can be named node by node. */
export function isSameMachine(one: MachineIdentity, other: MachineIdentity): boolean {
  return one.kind === other.kind && (one.name === undefined || other.name === undefined || one.name === other.name);
}

/** Returns why two nodes must not replicate with each other, or undefined if they may. The order does not matter. */
export function machineConflict(one: AnnouncedMachine, other: AnnouncedMachine): string | undefined {
  if ((one.kind === 'kv' && !other.isInstalled) || (other.kind === 'kv' && !one.isInstalled)) return undefined;
  if (!isSameMachine(one, other)) return 'start both with the same machine';
  const active = Math.max(one.activeVersion, other.activeVersion);
  if (Math.min(one.version, other.version) < active) return `the cluster has switched to version ${active}`;
  if ((one.beganAsKv === true) === (other.beganAsKv === true)) return undefined;
  return 'only one of them added the machine to kv data; a node without data adopts that and reconnects';
}
