/**
 * Ties a data directory to its state machine, so that the wrong machine never replays its log.
 *
 *   check (reads only) ─▶ the workers start ─▶ record in <directory>/machine.json ─▶ … ─▶ snapshot at close
 */
import { existsSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { SynodError } from '../base/errors.ts';
import type { CommonConfig } from '../config/index.ts';
import { describeMachine, type MachineDescription, type MachineIdentity } from '../machine/load.ts';
import { SNAPSHOT_FAILURES, SNAPSHOT_WATERMARK } from '../platform/memory/layout.ts';
import type { StatusReader } from '../platform/memory/status-block.ts';
import { mismatch, readJson, writeDurably } from '../storage/datadir/files.ts';
import { detectMachine } from './backup/detect-machine.ts';

interface MachineFile extends MachineIdentity {
  /** The log and the snapshots may contain unmarked kv commands and images from before the machine was added. */
  beganAsKv?: boolean;
}

export interface MachineDeployment {
  beganAsKv: boolean;
  warnings: string[];
  snapshotsAtClose: boolean;
  /** Call it once the workers have restored their snapshots, before any command is accepted. */
  record(): void;
}

/** Loads the machine and checks it against the directory. Rejects with ERR_SYNOD_DIRECTORY_MISMATCH. */
export async function prepareMachine(config: CommonConfig, isNode: boolean): Promise<MachineDeployment> {
  const machine = await describeMachine(config.machine);
  const warnings = machine.stateProblem === undefined ? [] : [`Snapshots will fail: ${machine.stateProblem}.`];
  if (config.directory === undefined || config.durability === 'memory')
    return { beganAsKv: false, warnings, snapshotsAtClose: false, record: () => {} };
  const directory = resolve(config.directory);
  const path = join(directory, 'machine.json');
  const recorded = existsSync(path) ? readJson<MachineFile>(path) : undefined;
  // A directory that was only ever opened as kv, and never used, is free to take any machine.
  const isUnused = recorded?.kind === 'kv' && machine.identity.kind !== 'kv' && detectMachine(directory) === 'nothing';
  const stored = isUnused ? undefined : (recorded ?? inferIdentity(directory, machine));
  const remedy = stored === undefined ? undefined : conflict(stored, machine, isNode);
  if (stored !== undefined && remedy !== undefined) {
    throw mismatch(
      `${directory} holds the data of ${label(stored)} and cannot be opened with ${label(machine.identity)}. ${remedy}`,
    );
  }
  const beganAsKv = stored?.beganAsKv === true || (stored?.kind === 'kv' && machine.identity.kind !== 'kv');
  const file: MachineFile = { ...machine.identity, ...(beganAsKv && { beganAsKv }) };
  const record = (): void => {
    if (JSON.stringify(file) !== JSON.stringify(recorded)) writeDurably(directory, path, file);
  };
  return { beganAsKv, warnings, snapshotsAtClose: machine.isTyped, record };
}

/** True if a machine was added to the kv data in `home`, which is a data directory or a replica's folder in one. */
export function beganAsKv(home: string): boolean {
  const path = [home, dirname(resolve(home))].map((folder) => join(folder, 'machine.json')).find(existsSync);
  return path !== undefined && readJson<MachineFile>(path).beganAsKv === true;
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

function label({ kind, name, version }: MachineIdentity): string {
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
