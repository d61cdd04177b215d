/**
 * Builds a worker from its startup data: its groups (group-builder), its WALs (open-wal), the transport, and the ports
 * of the event loop. Recovery happens here, and no group votes before it has finished.
 */

import { isMainThread } from 'node:worker_threads';
import { BUILTIN_MACHINES } from '../../api/state-machine.ts';
import { crc32c } from '../../base/crc32c.ts';
import { finishSteps } from '../../base/steps.ts';
import { rawMachineReporter } from '../../machine/definition/slow-warnings.ts';
import { BorrowedSources, installEnvironment } from '../../machine/environment/determinism.ts';
import { slowCalls } from '../../machine/environment/slow-calls.ts';
import type { HostedFactory } from '../../machine/hosted-machine.ts';
import { loadHostedMachine } from '../../machine/hosting/load.ts';
import { reportRawBugs } from '../../machine/hosting/raw-queries.ts';
import { loadNative, type NativeBinding } from '../../platform/addon/binding.ts';
import { makeNativeBulk, NativeWaker } from '../../platform/addon/memory.ts';
import { SpinningWaker } from '../../platform/addon/spinning-waker.ts';
import { makePortableBulk } from '../../platform/memory/bulk-copy.ts';
import { realWallClock } from '../../platform/realm.ts';
import { AtomicsWaker, Doorbell, Sleeper, type Waker } from '../../rings/doorbell.ts';
import { CLIENT_CHANGE_COUNTER_WORD, logEndIndexOf, WORKER_DOORBELL_WORD } from '../../rings/layout.ts';
import { LocalWaker } from '../../rings/local-waker.ts';
import { LockHeartbeat, type LockOwner } from '../../storage/datadir/lock-heartbeat.ts';
import { snapshotChecksum } from '../../storage/snapshot/format.ts';
import { RingTransport } from '../../transport/ring-transport.ts';
import type { PeerLinkData, WakeKind } from '../../transport/transport.ts';
import { StartProgress } from '../status/status-reporter.ts';
import { DeferredWork } from './deferred-work.ts';
import { CLOCK_INDEX, type LoopPorts } from './event-loop.ts';
import { GroupBuilder, type Post, type WorkerClock } from './group-builder.ts';
import type { GroupRunner } from './group-runner.ts';
import { watchLoggerThreads } from './logger-threads.ts';
import { MultiWalScheduler } from './multi-wal-scheduler.ts';
import { type OpenedLog, openHostedLog, readyMessage } from './open-wal.ts';
import { ParcelBatch } from './parcel-batch.ts';
import type { WorkerData, WorkerMessage } from './protocol.ts';
import { RoundPacer } from './round-pacer.ts';
import type { Scheduler } from './scheduler.ts';

export interface BuiltWorker {
  host: Scheduler;
  /** True if this replica forwards its clients' commands to the leader (see `WorkerData.forwards`). */
  forwards: boolean;
  ports: Omit<LoopPorts, 'onControl'>;
  /** Set if the worker hosts a user's code. */
  deferred?: DeferredWork | undefined;
  ready: WorkerMessage;
  /** Adds the transport links to a member that joined after this worker started. */
  addPeer(peer: PeerLinkData): void;
  close(): void;
  /** Closes the files of a worker that has failed, without recording a clean end. */
  abandon(): void;
  /** Frees the stores, once nothing of this worker will run again. */
  release(): void;
}

/** True if the worker runs a user's machine on a thread of Synod. */
export function hostsUserCode({ machine, given }: WorkerData): boolean {
  return !isMainThread && given === undefined && !Object.hasOwn(BUILTIN_MACHINES, machine);
}

function reportTick(builder: GroupBuilder, hosts: OpenedLog['host'][], verification: VerificationMonitor): void {
  builder.reporter.report(hosts);
  builder.paging?.tick();
  builder.reporter.indexes.tick();
  verification.look(hosts);
}

/**
 * Builds a worker and recovers its WALs. `onLoaded` is called once all modules and the addon are loaded, before any WAL
 * is opened, and may throw to abort the start. `addon` replaces the addon's usual binding.
 */
export async function buildWorker(
  data: WorkerData,
  post: Post,
  onLoaded = (): void => {},
  addon?: NativeBinding,
): Promise<BuiltWorker> {
  const { createMachine, borrowed } = await loadInEnvironment(data, post);
  const binding = addon ?? loadNative(data.native).binding;
  onLoaded();
  const bulk = binding === undefined ? makePortableBulk(crc32c) : makeNativeBulk(binding);
  const wakerOf = (block: SharedArrayBuffer, kind: WakeKind = 'thread'): Waker => {
    if (kind === 'thread' && binding !== undefined) return new NativeWaker(binding, block);
    return data.isThreadShared === true ? new LocalWaker(block, new AtomicsWaker(block)) : new AtomicsWaker(block);
  };
  const { spinUs = 0 } = data.tuning;
  const ownWaker =
    binding === undefined || spinUs === 0 ? wakerOf(data.block) : new SpinningWaker(binding, data.block, spinUs);
  const transport = new RingTransport(data.peers, wakerOf);
  const clientDoorbell = new Doorbell(data.clientDoorbell, 0, wakerOf(data.clientDoorbell, 'eventLoop'));
  const ringClient = (): void => void clientDoorbell.ring();
  const clientWords = new Int32Array(data.clientDoorbell);
  const notifyClient = (): void => {
    Atomics.add(clientWords, CLIENT_CHANGE_COUNTER_WORD, 1);
    ringClient();
  };
  const clock = makeClock(binding, data.block);
  if (data.isOnTestThread === true) clock.wallMs = realWallClock();
  const readClock = guarded(clock, data.lock);
  readClock();
  const parcels = new ParcelBatch(post);
  const builder = new GroupBuilder({
    data,
    transport,
    bulk,
    clock,
    createMachine,
    notifyClient,
    post: parcels.post,
    progress: new StartProgress(post),
    checksum: snapshotChecksum(binding),
    addon: binding,
  });
  const deferred =
    hostsUserCode(data) || borrowed ? new DeferredWork(data.block, clock.ms, clock.read, borrowed) : undefined;
  const logs: OpenedLog[] = [];
  for (const [index, hosted] of data.logs.entries()) {
    const steps = openHostedLog(data, hosted, index, binding, builder, transport, post);
    logs.push(deferred === undefined ? finishSteps(steps) : await deferred.runSteps(steps));
  }
  const hosts = logs.map(({ host }) => host);
  for (const each of hosts) {
    if (data.forwards) each.pacer = new RoundPacer(clock.ms);
    each.beforeWrite = () => {
      parcels.flush();
      if (each.takeCompleted() > 0) ringClient();
    };
  }
  const verification = new VerificationMonitor(() => post({ kind: 'sure' }));
  const [only] = hosts;
  const host: Scheduler = hosts.length === 1 && only !== undefined ? only : new MultiWalScheduler(transport, hosts);
  return {
    host,
    deferred,
    forwards: data.forwards,
    ports: {
      block: data.block,
      sleeper: new Sleeper(data.block, WORKER_DOORBELL_WORD, ownWaker),
      readClock,
      clockMs: clock.ms,
      ringClient,
      report: () => reportTick(builder, hosts, verification),
      background: backgroundOf(builder),
      tickMs: data.tuning.tickMs,
      pauseMs: (data.tuning.electionTimeoutTicks * data.tuning.tickMs) / 2,
    },
    ready: readyMessage(logs, binding !== undefined),
    addPeer: (peer) => {
      // The transport may already know this peer, if the worker restarted after the peer was added.
      if (!transport.knows(peer.memberIndex)) transport.add(peer);
    },
    ...closers(data, host, logs, builder),
  };
}

function backgroundOf({ reporter: { indexes }, paging }: GroupBuilder): NonNullable<LoopPorts['background']> {
  return paging === undefined ? indexes : { work: () => indexes.work() + paging.work() };
}

/** Loads the machine with its clock and random numbers. `borrowed` holds those if the thread belongs to a test. */
async function loadInEnvironment(
  data: WorkerData,
  post: Post,
): Promise<{ createMachine: HostedFactory; borrowed?: BorrowedSources }> {
  const { machine, machineSetup, given } = data;
  const environment = machineSetup?.environment;
  const warn = (message: string): void => post({ kind: 'warning', message });
  if (given !== undefined) {
    const borrowed = new BorrowedSources(environment?.timeZone, warn);
    const create = await loadHostedMachine(machine, machineSetup, given);
    return { createMachine: (options) => borrowed.lendTo(() => create(options)), borrowed };
  }
  // Tests and simulators build workers in the main thread, whose globals are not ours.
  if (environment !== undefined && !isMainThread && data.isOnTestThread !== true)
    installEnvironment(environment.timeZone, warn);
  if (environment === undefined && hostsUserCode(data)) {
    slowCalls.rawMachine = rawMachineReporter(warn);
    reportRawBugs(warn);
  }
  if (hostsUserCode(data)) watchLoggerThreads();
  return { createMachine: await loadHostedMachine(machine, machineSetup) };
}

function closers(
  data: WorkerData,
  host: Scheduler,
  logs: OpenedLog[],
  builder: GroupBuilder,
): Pick<BuiltWorker, 'abandon' | 'close' | 'release'> {
  return {
    release: () => builder.release(),
    abandon: () => {
      for (const { snapshots } of host.groups) snapshots?.stop();
      for (const { close } of logs) close();
    },
    close: () => {
      const numbers = new Float64Array(data.block);
      for (const [index, { log, close }] of logs.entries()) {
        numbers[logEndIndexOf(index)] = log.log.durablePosition;
        close();
      }
    },
  };
}

/**
 * Returns a clock that writes monotonic milliseconds into the worker's shared memory. With the addon, the clock
 * allocates nothing and keeps counting while the computer is suspended.
 */
function makeClock(binding: NativeBinding | undefined, block: SharedArrayBuffer): WorkerClock {
  const ms = new Float64Array(block, CLOCK_INDEX * 8, 1);
  if (binding === undefined) {
    const read = (): void => {
      ms[0] = performance.now();
    };
    return { ms, read, cpuMs, countsSuspend: false };
  }
  const id = binding.attach(new Uint8Array(block));
  return { ms, read: () => binding.clockMs(id, CLOCK_INDEX), cpuMs, countsSuspend: true };
}

function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

/**
 * Returns a function that reads the clock and checks that this process still holds the lock on the data directory. Each
 * iteration of the event loop calls that function first, so the worker neither writes nor answers after another process
 * has taken over the directory.
 */
function guarded(clock: WorkerClock, lock: LockOwner | undefined): () => void {
  if (lock === undefined) return clock.read;
  const pulse = new LockHeartbeat(lock);
  return () => {
    clock.read();
    pulse.check(clock.ms[0]);
  };
}

/** The parts of a WAL and its groups that `VerificationMonitor` reads. */
export interface WatchedLog {
  readonly log: { readonly appendedPosition: number; readonly durablePosition: number };
  readonly groups: readonly Pick<GroupRunner, 'driver'>[];
}

/**
 * Reports, once, that all of a worker's replicas are verified: none is still rejoining after a loss of state, or
 * suspected of running on a stale copy of its data (rule I24). The report waits until everything written so far is
 * durable. Otherwise a crash could leave a member that counts as verified but has lost the Paxos promise on which its
 * verification relied.
 */
export class VerificationMonitor {
  readonly #notify: () => void;
  #isReported = false;
  /**
   * The end position of each WAL at the moment when no replica was suspected of stale or lost data any more. The report
   * waits until these positions are durable. The array is empty until that moment.
   */
  #ends: number[] = [];

  constructor(notify: () => void) {
    this.#notify = notify;
  }

  /**
   * Called once per tick. Notifies the application thread once no replica is suspected of stale or lost data and the
   * WAL records written until then are durable.
   */
  look(logs: readonly WatchedLog[]): void {
    if (this.#isReported) return;
    if (this.#ends.length === 0) {
      if (logs.some(({ groups }) => groups.some(needsVerification))) return;
      this.#ends = logs.map(({ log }) => log.appendedPosition);
    }
    if (logs.some(({ log }, index) => log.durablePosition < this.#ends[index])) return;
    this.#isReported = true;
    this.#notify();
  }
}

function needsVerification({ driver }: Pick<GroupRunner, 'driver'>): boolean {
  const { isUnverified, isRejoining } = driver.replica.state;
  return isUnverified || isRejoining;
}
