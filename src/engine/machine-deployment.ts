/**
 * Ties a data directory to its state machine, so that the wrong machine never replays its log.
 *
 *   check (reads only) ─▶ the workers start ─▶ record in <directory>/machine.json ─▶ … ─▶ snapshot at close
 */
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { BUILTIN_MACHINES } from '../api/state-machine.ts';
import { SynodError } from '../base/errors.ts';
import type { CommonConfig } from '../config/index.ts';
import {
  describeMachine,
  type HostingOptions,
  type MachineDescription,
  type MachineIdentity,
} from '../machine/load.ts';
import { SNAPSHOT_FAILURES, SNAPSHOT_WATERMARK } from '../platform/memory/layout.ts';
import type { StatusReader } from '../platform/memory/status-block.ts';
import type { MachineSetup } from '../replica/worker/protocol.ts';
import { mismatch, readJson, writeDurably } from '../storage/datadir/files.ts';
import { detectMachine } from './backup/detect-machine.ts';

/** `version` is the highest one that a shard has switched to. */
interface MachineFile extends MachineIdentity, Pick<MachineSetup, 'beganAsKv' | 'beganVersioned' | 'machineOptions'> {}

export interface MachineDeployment {
  /** What members compare before they switch versions. */
  readonly announced: MachineIdentity & { optionsHash: string };
  readonly setup: MachineSetup;
  /** Every member has announced the same as this process. */
  isAgreed: boolean;
  readonly warnings: string[];
  readonly snapshotsAtClose: boolean;
  /** Call it once the workers have restored their snapshots, before any command is accepted. */
  record(): void;
  /** A shard has switched to `version`, so older code must be refused from now on. */
  noteActive(version: number): void;
}

/** Loads the machine and checks it against the directory. Rejects with ERR_SYNOD_DIRECTORY_MISMATCH. */
export async function prepareMachine(config: CommonConfig, isNode: boolean): Promise<MachineDeployment> {
  const { machineOptions, acceptChangedReplies } = config;
  const machine = await describeMachine(config.machine, machineOptions);
  const { identity } = machine;
  const directory = config.directory === undefined || config.durability === 'memory' ? '' : resolve(config.directory);
  const path = join(directory, 'machine.json');
  let recorded = directory !== '' && existsSync(path) ? readJson<MachineFile>(path) : undefined;
  const stored = directory === '' ? undefined : checkDirectory(directory, recorded, machine, isNode);
  const isFirstUse = stored === undefined || stored.kind === 'kv';
  const origin = {
    ...((stored?.beganAsKv === true || (stored?.kind === 'kv' && identity.kind !== 'kv')) && { beganAsKv: true }),
    ...((stored?.beganVersioned === true || (isFirstUse && identity.version > 0)) && { beganVersioned: true }),
    machineOptions,
  };
  let active = stored?.version ?? 0;
  let isStarted = false;
  const record = (): void => {
    isStarted = true;
    // Until the switch, the previous code may return, even if it had no name.
    const name = isFirstUse || active === identity.version ? identity.name : stored.name;
    const file: MachineFile = { kind: identity.kind, ...(name !== undefined && { name }), version: active, ...origin };
    if (directory !== '' && JSON.stringify(file) !== JSON.stringify(recorded)) writeDurably(directory, path, file);
    recorded = file;
  };
  const checksReplay = directory !== '' && !Object.hasOwn(BUILTIN_MACHINES, config.machine);
  return {
    announced: { ...identity, optionsHash: hashOptions(machineOptions) },
    setup: { ...origin, checksReplay, acceptChangedReplies },
    isAgreed: !isNode,
    warnings:
      machine.stateProblem === undefined
        ? []
        : [`The machine's state does not survive a snapshot: ${machine.stateProblem}.`],
    snapshotsAtClose: directory !== '' && (machine.isTyped || identity.version > 0),
    record,
    noteActive(version) {
      if (version <= active) return;
      active = version;
      if (isStarted) record();
    },
  };
}

const hashOptions = (options: unknown): string =>
  createHash('sha256')
    .update(JSON.stringify(options ?? null))
    .digest('base64');

/** Returns the machine that the directory belongs to, if any. Throws if `machine` must not open it. */
function checkDirectory(
  directory: string,
  recorded: MachineFile | undefined,
  machine: MachineDescription,
  isNode: boolean,
): MachineFile | undefined {
  // A directory that was only ever opened as kv, and never used, is free to take any machine.
  if (recorded?.kind === 'kv' && machine.identity.kind !== 'kv' && detectMachine(directory) === 'nothing')
    return undefined;
  const stored = recorded ?? inferIdentity(directory, machine);
  const remedy = stored === undefined ? undefined : conflict(stored, machine, isNode);
  if (stored === undefined || remedy === undefined) return stored;
  throw mismatch(
    `${directory} holds the data of ${machineLabel(stored)} and cannot be opened with ${machineLabel(machine.identity)}. ${remedy}`,
  );
}

/** What is needed to replay `home`, which is a data directory or a replica's folder in one. */
export function hostingOptionsOf(home: string): HostingOptions {
  const path = [home, dirname(resolve(home))].map((folder) => join(folder, 'machine.json')).find(existsSync);
  return path === undefined ? {} : readJson<MachineFile>(path);
}

/** Returns undefined if the directory is empty or the evidence is ambiguous; it then adopts the machine. */
function inferIdentity(directory: string, machine: MachineDescription): MachineFile | undefined {
  let found: ReturnType<typeof detectMachine>;
  try {
    found = detectMachine(directory);
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_DIRECTORY', `${directory} cannot be read: ${String(cause)}`, { cause });
  }
  if (found === 'kv' || (found === 'kv-like' && machine.isDistinctFromKv)) return { kind: 'kv', version: 0 };
  // Keyed commands come from a store-backed machine, or by chance from a raw one.
  if (found === 'keyed') return { kind: machine.identity.kind === 'user' ? 'user' : 'store', version: 0 };
  return found === 'user' ? { kind: 'user', version: 0 } : undefined;
}

/** Returns the remedy if `machine` must not open the stored data. */
function conflict(stored: MachineIdentity, machine: MachineDescription, isNode: boolean): string | undefined {
  const { kind, name, version } = machine.identity;
  if (stored.kind === 'kv') {
    if (kind === 'kv') return undefined;
    if (isNode)
      return 'A machine can only be added to an in-process cluster. Open this node without the machine option.';
    return machine.isDistinctFromKv
      ? undefined
      : 'Only a defineMachine machine that is store-backed or uses a built-in codec can be added to kv data.';
  }
  if (kind !== stored.kind || (stored.name !== undefined && name !== stored.name))
    return 'Set the machine option to the machine that wrote the data, or use another directory.';
  return version < stored.version ? `Deploy version ${stored.version} or a later one.` : undefined;
}

export function machineLabel({ kind, name, version }: MachineIdentity): string {
  if (kind === 'kv') return 'the kv machine';
  const what = kind === 'store' ? 'store-backed machine' : 'user machine';
  return `${name === undefined ? `an unnamed ${what}` : `the ${what} '${name}'`} (version ${version})`;
}

const POLL_MS = 2;
/** Extends the wait while a large state is serialized, during which a worker reports no progress. */
const SNAPSHOT_WAIT_MS = 10_000;

/**
 * Snapshots everything that is chosen, so that the next start replays nothing under code that may have changed.
 * `shards` has the status of each local replica. Resolves to false if a snapshot failed or took too long.
 */
export async function snapshotBeforeClose(
  shards: readonly (readonly StatusReader[])[],
  request: (shard: number, replica: number, kind: 'stir' | 'snapshot') => void,
): Promise<boolean> {
  let pending = shards.flatMap((replicas, shard) => {
    const target = Math.max(...replicas.map(({ commit }) => commit));
    const failures = replicas.map((status) => status.snapshot(SNAPSHOT_FAILURES));
    return replicas.map((status, replica) => ({
      shard,
      replica,
      status,
      target,
      failures: failures[replica],
      asked: '',
    }));
  });
  let isComplete = true;
  for (let deadline = performance.now() + SNAPSHOT_WAIT_MS; performance.now() < deadline; await delay(POLL_MS)) {
    const left = pending.filter(({ status, target, failures }) => {
      const hasFailed = status.snapshot(SNAPSHOT_FAILURES) > failures;
      if (hasFailed) isComplete = false;
      return !hasFailed && status.error === 0 && status.snapshot(SNAPSHOT_WATERMARK) < target;
    });
    if (left.length === 0) return isComplete;
    if (left.length < pending.length) deadline = performance.now() + SNAPSHOT_WAIT_MS;
    pending = left;
    for (const one of pending) {
      const kind = one.status.applied < one.target ? 'stir' : 'snapshot';
      if (kind !== one.asked) request(one.shard, one.replica, kind);
      one.asked = kind;
    }
  }
  return false;
}
