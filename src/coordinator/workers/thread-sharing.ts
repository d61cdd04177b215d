/**
 * Decides which parts of a node share a thread. Each hand-over between threads costs more than the work for a small
 * command, so a put is fastest if one thread takes it from the socket through Paxos and back.
 *
 *   several workers, or a raw machine          application │ group workers │ transport
 *   one worker                                 application │ group worker and transport
 *   one worker and kv, under `synod node`      client endpoint, group worker and transport
 *
 * While a machine or the disk blocks the transport, a stand-in keeps its links up (transport/worker/stand-in).
 *
 * A worker with a user's machine restarts on a thread of its own. The module on the shared thread has captured the clock,
 * the random numbers and the time zone of the earlier run, so a replay with it could differ from the other replicas.
 */

import { KV_MACHINES } from '../../api/state-machine.ts';
import type { AccessEntry, CommonConfig, NodeConfig } from '../../config/index.ts';
import type { MachineDescription } from '../../machine/hosting/load.ts';
import { linuxPart, loadNative } from '../../platform/addon/binding.ts';
import type { LockOwner } from '../../storage/datadir/lock-heartbeat.ts';
import type { TlsFiles } from '../../transport/tls/checks.ts';
import { type Topology, workersAsked } from './topology.ts';

/** With more shards, describing them for the monitor or the metrics could delay heartbeats. */
const SERVING_SHARDS_MAX = 256;

/** True if the group worker and the transport run on one thread. */
export function sharesThread(
  config: Pick<CommonConfig, 'machine'>,
  topology: Pick<Topology, 'isNode' | 'workers'>,
  machine: MachineDescription | undefined,
): boolean {
  const isRaw = !KV_MACHINES.includes(config.machine) && machine?.definition === undefined;
  return topology.isNode === true && topology.workers === 1 && !isRaw;
}

/**
 * True if `synod node` serves its clients on that thread too. A log in memory rules it out, because it must outlive the
 * thread. Redis scripts do not, because they have a thread of their own. A log that is written with node:fs does,
 * because on a slow disk every flush would then block the liveness probe.
 */
export function servesOnWorker(config: NodeConfig): boolean {
  const isSmall = workersAsked(config) === 1 && config.shards <= SERVING_SHARDS_MAX;
  const isDurable = config.durability !== 'memory' && config.directory !== undefined;
  return isSmall && isDurable && KV_MACHINES.includes(config.machine) && flushesInBackground(config);
}

function flushesInBackground({ durability, native }: NodeConfig): boolean {
  return durability !== 'fs' && linuxPart(loadNative(native).binding) !== undefined;
}

/** What the supervisor of a node's only thread needs in order to keep the directory locked, and to clean up. */
export interface NodeResources {
  lock: LockOwner | undefined;
  logDirectories: string[];
  /** Memory that WAL writes in flight still use after the thread has died. */
  buffers: SharedArrayBuffer[];
}

/** What a node has read from pipes, which cannot be read a second time. */
export interface PipedFiles {
  tls?: TlsFiles['piped'];
  access?: readonly AccessEntry[] | undefined;
}

/** Set on a thread that runs the tasks of the node that it opens. */
export const hostThread: {
  /** Called before the tasks start. */
  onOpen?: (resources: NodeResources) => void;
  /** Filled in by the first open, and passed on to the threads that replace this one. */
  piped?: PipedFiles;
  /** The certificates that the replaced thread has used last, and the callback that keeps them for the next one. */
  certificates?: TlsFiles['working'];
  onCertificates?: (working: TlsFiles['working']) => void;
  /** The same for the entries of the access file. */
  access?: readonly AccessEntry[] | undefined;
  onAccess?: (entries: readonly AccessEntry[]) => void;
} = {};

/** A state of this size takes a few seconds to load. */
const BLOCKING_STATE_BYTES = 256 * 2 ** 20;

/**
 * Call it before an open node loads its shards again. A worker blocks its thread while it loads, so a large state gets a
 * thread of its own until the next restart. Otherwise the liveness probe and the thread's supervisor would get no answer.
 */
export function keepThreadResponsive(stateBytes: number): void {
  if (stateBytes >= BLOCKING_STATE_BYTES) delete hostThread.onOpen;
}
