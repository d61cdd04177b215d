/** Reports the status of a worker's groups to the application thread: their progress, memory, members and failures. */
import { join } from 'node:path';
import { printable } from '../../base/printable.ts';
import type { GroupId } from '../../base/types.ts';
import type { HostedMachine } from '../../machine/hosted-machine.ts';
import {
  GROUP_ERROR_FORKED,
  GROUP_ERROR_INVARIANT,
  GROUP_ERROR_LOG,
  GROUP_ERROR_MACHINE,
  GROUP_ERROR_NONDETERMINISTIC,
  ROLE_FOLLOWER,
  ROLE_JOINING,
  ROLE_REJOINING,
  ROLE_REMOVED,
  STATUS_INDEX_PENDING_WORD,
  STATUS_INDEX_SHARE_WORD,
} from '../../rings/layout.ts';
import { MemoryGauge } from '../../rings/memory-gauge.ts';
import { StatusWriter } from '../../rings/status-block.ts';
import { MachineFailure } from '../apply/applier.ts';
import { DivergenceError } from '../group/divergence-guard.ts';
import type { GroupDriver } from '../group/driver.ts';
import { ForkError, forkWarning } from '../group/history-guard.ts';
import type { DriverClock } from '../group/ports.ts';
import { FirstCatchUp, WorkerCatchUp } from '../pacing/first-catch-up.ts';
import { DivergenceRecord } from '../worker/divergence-record.ts';
import type { GroupRunner } from '../worker/group-runner.ts';
import { IndexBuilder } from '../worker/index-builder.ts';
import type { GroupData, HostedLog, WorkerData, WorkerMessage } from '../worker/protocol.ts';
import { type GroupScheduler, LogFailure } from '../worker/scheduler.ts';
import { HeapMeter, threadHeap } from './heap-meter.ts';
import { LogReporter, StatusObserver } from './status-reporter.ts';
import { StoreMeter } from './store-meter.ts';

/**
 * A membership change is reported twice: when the new epoch begins, and when the epoch is "founded", meaning that
 * removed members may shut down. `#founded` stores the last reported epoch number, plus this fraction after the second
 * report.
 */
const FOUNDED = 0.5;

export interface GroupReporterOptions {
  data: WorkerData;
  clock: DriverClock;
  notifyClient: () => void;
  post: (message: WorkerMessage) => void;
}

export class GroupReporter {
  readonly indexes: IndexBuilder;
  readonly #measureIndexes: ((() => void) | undefined)[] = [];
  readonly #data: WorkerData;
  readonly #clock: DriverClock;
  readonly #notifyClient: () => void;
  readonly #post: GroupReporterOptions['post'];
  readonly #hasOwnHeap: boolean;
  readonly #gauge: MemoryGauge;
  readonly #status = new Map<GroupId, StatusWriter>();
  readonly #machines = new Map<GroupId, HostedMachine>();
  /** The groups of a node that have not caught up since the start. */
  readonly #catchUps = new Map<GroupId, FirstCatchUp>();
  readonly #catchUp = new WorkerCatchUp();
  #hasGivenUp = false;
  readonly #divergences = new Map<GroupId, DivergenceRecord>();
  readonly #stores = new Map<GroupId, StoreMeter>();
  /** Undefined unless the machine has a plain state. */
  #heap: HeapMeter | undefined;
  readonly #storeBytes = (): number => {
    let bytes = 0;
    for (const store of this.#stores.values()) bytes += store.privateBytes;
    return bytes;
  };
  /**
   * For each group, the number of the last membership epoch that was reported to the application thread. FOUNDED (0.5)
   * is added if the report said that removed members may shut down.
   */
  readonly #founded = new Map<GroupId, number>();

  constructor({ data, clock, notifyClient, post }: GroupReporterOptions, hasOwnHeap: boolean) {
    this.#data = data;
    this.#clock = clock;
    this.#notifyClient = notifyClient;
    this.#post = post;
    this.#hasOwnHeap = hasOwnHeap;
    this.#gauge = new MemoryGauge(data.clientDoorbell);
    this.indexes = new IndexBuilder(clock, this.#gauge, data.shards, post);
  }

  /** Starts to report a group, and returns the observer for its driver. */
  add(group: GroupData, machine: HostedMachine): StatusObserver {
    const { groupId } = group;
    const observer = this.#observer(groupId, group.status);
    this.#machines.set(groupId, machine);
    if (this.#data.forwards) this.#catchUps.set(groupId, new FirstCatchUp(this.#catchUp));
    this.statusOf(groupId).setCatchingUp(this.#data.forwards);
    observer.measure = this.#meter(group, machine);
    observer.onFork = (nodeId) => this.#post({ kind: 'warning', message: forkWarning(groupId, nodeId) });
    return observer;
  }

  /** Starts to build and report the indexes of a group that has replayed its log. */
  addIndexes(group: GroupData, runner: GroupRunner): void {
    const { groupId } = group;
    const indexes = this.#machines.get(groupId)?.user?.indexes;
    // A later index may take the name of a removed one, and must not inherit its size.
    const { indexSizes = [] } = group;
    const sizes = indexSizes.filter(([name]) => indexes?.all.some((index) => index.name === name));
    if (sizes.length < indexSizes.length) this.#post({ kind: 'indexes', groupId, incomplete: [], sizes });
    if (indexes !== undefined) this.#measureIndexes[groupId] = this.indexes.add(runner, indexes, group);
  }

  /** Must follow `add` for a group whose records may leave the memory. */
  setPaged({ groupId, status }: GroupData): void {
    this.storeOf(groupId).isPaged = true;
    // The new worker's first stores take the whole budget, so the indexes of its predecessor must no longer count.
    this.#gauge.setShare(new Int32Array(status), STATUS_INDEX_SHARE_WORD, 0);
    this.#gauge.setPending(new Int32Array(status), STATUS_INDEX_PENDING_WORD, 0);
  }

  /** Measures all stores and indexes, although they have applied nothing. */
  readonly remeasure = (): void => {
    for (const [groupId, store] of this.#stores) {
      store.remeasure();
      this.#measureIndexes[groupId]?.();
    }
  };

  statusOf(groupId: GroupId): StatusWriter {
    return this.#status.get(groupId) as StatusWriter;
  }

  storeOf(groupId: GroupId): StoreMeter {
    return this.#stores.get(groupId) as StoreMeter;
  }

  #observer(groupId: GroupId, block: SharedArrayBuffer): StatusObserver {
    const status = new StatusWriter(block);
    this.#status.set(groupId, status);
    return new StatusObserver(status, this.#notifyClient, (memberIndex, slot) => {
      if (memberIndex < 0) this.#divergences.get(groupId)?.note('dispute');
      this.#post({ kind: 'deviates', groupId, memberIndex, slot });
    });
  }

  /** Returns the function that measures the memory of a group's state. */
  #meter({ groupId, status }: GroupData, machine: HostedMachine): StatusObserver['measure'] {
    const { snapshots } = this.#data;
    const store = new StoreMeter(machine, status, this.#gauge, snapshots.directory !== '' && snapshots.everyBytes > 0);
    this.#stores.set(groupId, store);
    // Only a thread of its own has a heap that reflects the size of the state. Simulated workers share one.
    if (machine.user?.plainState !== undefined && this.#hasOwnHeap)
      this.#heap ??= new HeapMeter(threadHeap(), status, this.#gauge);
    store.measure(0);
    return (appliedWatermark) => {
      store.measure(appliedWatermark);
      this.#measureIndexes[groupId]?.();
      this.#heap?.onApplied();
    };
  }

  openDivergenceRecord(driver: GroupDriver): DivergenceRecord | undefined {
    const { directory } = this.#data.snapshots;
    if (directory === '') return undefined;
    const warn = (message: string): void => this.#post({ kind: 'warning', message });
    const record = new DivergenceRecord(driver, join(directory, `group-${driver.groupId}`), warn);
    this.#divergences.set(driver.groupId, record);
    return record;
  }

  stopped(group: GroupRunner, error: unknown): void {
    const status = this.statusOf(group.groupId);
    const slot = group.stoppedAt;
    if (error instanceof MachineFailure) {
      status.setFailureDetails(error.details);
      group.driver.onOvertaken = () => this.#divergences.get(group.groupId)?.note('replies');
    }
    if (error instanceof MachineFailure) status.setError(GROUP_ERROR_MACHINE, slot, -1);
    else if (error instanceof LogFailure) status.setError(GROUP_ERROR_LOG, slot, -1);
    else if (error instanceof ForkError) status.setError(GROUP_ERROR_FORKED, slot, -1);
    else if (error instanceof DivergenceError) {
      this.#divergences.get(group.groupId)?.note(error.evidence);
      status.setError(GROUP_ERROR_NONDETERMINISTIC, error.slot, this.#data.memberIndex);
    } else status.setError(GROUP_ERROR_INVARIANT, slot, -1);
    const message = error instanceof Error ? `${error.message} ${String(error.cause ?? '')}` : String(error);
    this.#post({
      kind: 'warning',
      message: `shard ${group.groupId} stopped on replica ${this.#data.memberIndex} at slot ${slot}: ${printable(message)}`,
    });
    this.#notifyClient();
  }

  makeLogReporter({ log, groups }: HostedLog): LogReporter {
    const { memberIndex } = this.#data;
    const name = `replica ${memberIndex} (${log.directory === '' ? 'in memory' : log.directory})`;
    const statuses = groups.map(({ groupId }) => this.statusOf(groupId));
    return new LogReporter(statuses, name, this.#clock, (message) => this.#post({ kind: 'warning', message }));
  }

  /**
   * Called once per tick. Updates the groups' status in shared memory, and writes the digests of their state machine
   * replies to the WAL when that is due.
   */
  report(hosts: readonly GroupScheduler[]): void {
    for (let i = 0; i < hosts.length; i++) this.#reportLog(hosts[i] as GroupScheduler);
    this.#heap?.measure(this.#storeBytes);
  }

  /** Writes the statistics of one WAL, and the state of each of its active groups, to the shared status blocks. */
  #reportLog(host: GroupScheduler): void {
    const { log, groups } = host;
    // The WAL's statistics are stored only in the status block of its first group. Idle groups are not visited below,
    // so their status keeps its previous values.
    const first = this.statusOf((groups[0] as GroupRunner).groupId);
    first.setLog(log.submissions, log.appendedPosition);
    first.setLogKept(log.appendedPosition - log.firstPosition);
    host.reportTurns(this.#reportTurn);
  }

  readonly #reportTurn = (group: GroupRunner): void => {
    this.#reportGroup(group);
    if (!group.isRunning) return;
    if (this.#catchUps.size > 0) this.#reportCatchUp(group);
    group.tickServices(this.#clock.ms);
    this.#divergences.get(group.groupId)?.tick(group.snapshots);
  };

  #reportGroup(group: GroupRunner): void {
    const { groupId, driver, snapshots, isRunning, turn } = group;
    const status = this.statusOf(groupId);
    if (snapshots !== undefined) {
      status.setSnapshots(snapshots.figures);
      status.setSnapshotNeed(snapshots.receiver.isNeeded, snapshots.receiver.lacksSpace);
    }
    const store = this.storeOf(groupId);
    for (let n = 0; n < turn.unreported; n++) if (store.tick()) snapshots?.request();
    group.isCounting = isRunning && driver.applier.isObservable && store.countStuckGroups(turn.unreported);
    if (status.setMemoryShare((this.#machines.get(groupId) as HostedMachine).memoryShare())) this.#notifyClient();
    if (isRunning) status.setForked(driver.history.checkMismatch());
    if (isRunning) status.setVotesEnd(driver.votesEnd);
    if (isRunning) status.setStored(driver.sampleStored());
    const { leaderHint, promisedBallot } = driver.replica.state;
    status.setBallot(promisedBallot);
    if (status.leaderHint !== leaderHint) {
      status.setLeaderHint(leaderHint);
      this.#notifyClient();
    }
    if (driver.replica.isLeader) status.setPayloads(driver.replica.state.payloads);
    const pacer = isRunning && driver.replica.isLeader && !driver.replica.state.isQuiesced ? driver.pacer : undefined;
    status.setPace(pacer?.pacedBy ?? 0, pacer?.leftBehind ?? 0);
    if (isRunning) this.#reportEpoch(driver, status);
  }

  #reportCatchUp({ groupId, driver, snapshots }: GroupRunner): void {
    const catchUp = this.#catchUps.get(groupId);
    const { replica, applier, appliedWatermark: applied } = driver;
    const { leaderHint, relay, commitWatermark, configuration, isRejoining } = replica.state;
    const isWaiting = leaderHint < 0 || isRejoining || snapshots?.receiver.isNeeded === true;
    if (catchUp === undefined || isWaiting || !configuration.isVoter) {
      catchUp?.restart();
      return;
    }
    // No heartbeats arrive through a relay.
    const head = replica.isLeader ? replica.recoveryEnd : relay < 0 ? driver.leaderApplied : commitWatermark;
    const isBusy = !applier.isObservable || snapshots?.receiver.isBusy === true;
    const result = catchUp.observe({ nowMs: this.#clock.ms[0], applied, head, logTimeMs: applier.logTimeMs, isBusy });
    if (result === 'pending') return;
    this.#catchUps.delete(groupId);
    this.statusOf(groupId).setCatchingUp(false);
    if (result === 'caughtUp' || this.#hasGivenUp) return;
    this.#hasGivenUp = true;
    const message =
      `This node is not catching up with the leader of shard ${groupId}, so readiness no longer waits for that, and its ` +
      'calls may be slow. Either its disk is full, or this host or its link is too slow for the load.';
    this.#post({ kind: 'warning', message });
  }

  /**
   * Reports a group's membership to the application thread. Each membership change is reported when it takes effect,
   * and again once the removed members may shut down.
   */
  #reportEpoch({ groupId, replica, border }: GroupDriver, status: StatusWriter): void {
    const { state, epochs } = replica;
    const isNewlyRemoved = state.hasLeft && status.role !== ROLE_REMOVED;
    if (!state.configuration.isMember) status.setRole(state.hasLeft ? ROLE_REMOVED : ROLE_JOINING);
    else if (status.role === ROLE_JOINING) status.setRole(state.isRejoining ? ROLE_REJOINING : ROLE_FOLLOWER);
    if (isNewlyRemoved) this.#notifyClient();
    const { members } = border;
    if (members === undefined) return;
    const epochWord = members.epoch + (epochs.isFounded ? FOUNDED : 0);
    if (this.#founded.get(groupId) === epochWord) return;
    this.#founded.set(groupId, epochWord);
    this.#post({ kind: 'members', groupId, set: members, isFounded: epochs.isFounded });
  }
}
