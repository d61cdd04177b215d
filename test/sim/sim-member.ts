/**
 * One simulated replica: the production log writer, recovery, drivers, group runners and sessions over a simulated disk
 * and network. The disk survives crashes, and everything else is recreated at each start. A "life" is the time from one
 * start to the next crash. All groups of the replica share one log, as in a worker.
 */

import { softwareChecksum } from '../../src/base/crc32c.ts';
import { SynodError } from '../../src/base/errors.ts';
import { FORWARD_RUN_BYTES, LOG_BLOCK_BYTES } from '../../src/base/limits.ts';
import type { Prng } from '../../src/base/prng.ts';
import type { GroupId, MemberIndex } from '../../src/base/types.ts';
import { ScratchFailure } from '../../src/machine/paging/run-file.ts';
import { FIRST_FIT } from '../../src/paxos/preferred-leader.ts';
import { LEADER } from '../../src/paxos/replica-state.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { GroupObserver } from '../../src/replica/group/ports.ts';
import { recoverLoss, recoverRecord } from '../../src/replica/group/recovery.ts';
import type { SimulatedPaging, WorkerPaging } from '../../src/replica/worker/paging.ts';
import type { GroupData } from '../../src/replica/worker/protocol.ts';
import { GroupScheduler, LogFailure } from '../../src/replica/worker/scheduler.ts';
import { KeyMarks } from '../../src/rings/key-marks.ts';
import { WORKER_WORDS } from '../../src/rings/layout.ts';
import { WakeupBitmap } from '../../src/rings/wakeup-bitmap.ts';
import { openWal } from '../../src/storage/wal/open.ts';
import { groupData, ReplicaAssembly } from '../support/replica-assembly.ts';
import { MonotonyChecker } from './checkers.ts';
import { visitRecords } from './durable-records.ts';
import type { FaultCounts } from './fault-counts.ts';
import { CrashPoints, PowerLoss } from './fault-crash-points.ts';
import type { FaultMix } from './faults.ts';
import { MemberClock } from './member-clock.ts';
import { addCosts, countCrossings } from './member-costs.ts';
import type { Life, LifeGroup, MemberEvents } from './member-events.ts';
import { addLanes } from './member-lanes.ts';
import { chunksOf, outboxOf } from './member-memory.ts';
import { ColdMachine, drawPaging } from './member-paging.ts';
import { Seat } from './member-seat.ts';
import { MemberSnapshots } from './member-snapshots.ts';
import type { SimClient } from './sim-client.ts';
import { type DiskCopy, isOnWayBack } from './sim-copies.ts';
import { SimDevice, SimDisk, SimSegmentReader } from './sim-disk.ts';
import { LARGE_BYTES, SimMachine } from './sim-machine.ts';
import { type SimNetwork, SimTransport } from './sim-network.ts';
import { NoDescriptor } from './sim-snapshots.ts';
import { visitSkipped } from './skipped-groups.ts';

/**
 * After this many idle ticks, a log has appended a record that declares all of its earlier records durable (rule S11).
 */
const IDLE_TICKS = 4;
/** The skipped groups are checked only once in this many ticks, because a visit also ends their rest. */
const PROBE_TICKS = 7;

/**
 * Space for four forwarded runs of commands. Allocating a full-size queue would take longer than the rest of a start.
 */
const QUEUE_BYTES = 4 * FORWARD_RUN_BYTES;

/** With forced vote notices, every link reports a round trip of two ticks. */
const FORCED_ROUND_TRIP_US = 20_000;

export type { Life, LifeGroup, MemberEvents } from './member-events.ts';

export class SimMember {
  /** The member's node id minus one. It never changes. */
  readonly index: MemberIndex;
  /** The worker's shared memory, through which clients wake its groups. */
  readonly block = new SharedArrayBuffer(4 * WORKER_WORDS);
  readonly seat: Seat;
  readonly disk: SimDisk;
  readonly points: CrashPoints;
  readonly snapshots: MemberSnapshots;
  /** True if the member's directory was lost and the operator allows it to rejoin. */
  isWiped = false;
  /** True if the member's directory was lost and it may not rejoin. */
  isOut = false;
  /** True if state machines created at later starts can apply the command that made earlier ones throw. */
  isMended = false;
  /**
   * Why the directory is unverified: it is a copy (rule I24), or peers reported that it was rolled back ('refuted').
   */
  #doubt: 'copy' | 'refuted' | undefined;
  /** True if the member may have lost votes and has not finished rejoining. */
  isForgetful = false;
  /** True from when the directory is replaced by an old copy until the member is verified. */
  hasOldCopy = false;
  #announcedEpoch = 0;
  /** The clock's reading in the first iteration after the last tick. A retry that is due later waits for the next tick. */
  #tickedAtMs: number | undefined;
  /** The log position that must be durable before rejoining is complete. */
  #rejoinedAt = -1;
  /**
   * For each group, true if it was still rejoining at the last crash. It must then still be rejoining after the
   * restart.
   */
  readonly #onWayBack: boolean[];
  life: Life | undefined;
  restartTick = 0;
  pausedUntil = 0;
  lives = 0;
  readonly clock: MemberClock;
  /** The marks of each group, if read grants are on. */
  readonly marks: readonly (KeyMarks | undefined)[];
  readonly #memberCount: number;
  readonly #network: SimNetwork;
  readonly #prng: Prng;
  readonly #faults: () => FaultMix;
  readonly #counts: FaultCounts;
  readonly #now: () => number;
  readonly #events: MemberEvents;
  readonly #chunks: SharedArrayBuffer[];
  readonly #transport: SimTransport;
  /** The number of consecutive ticks in which the log had nothing to write. */
  #idleTicks = 0;
  #submissions = 0;
  #paging: WorkerPaging | undefined;
  readonly #groups: GroupData[];

  constructor(
    index: MemberIndex,
    memberCount: number,
    groupCount: number,
    network: SimNetwork,
    prng: Prng,
    faults: () => FaultMix,
    counts: FaultCounts,
    now: () => number,
    events: MemberEvents,
    readGrants = false,
  ) {
    this.index = index;
    this.clock = new MemberClock(index, faults());
    this.#memberCount = memberCount;
    this.#groups = Array.from({ length: groupCount }, (_, group) =>
      groupData(group, group === 1 ? FIRST_FIT : group % memberCount, readGrants),
    );
    this.marks = this.#groups.map(({ status }) => KeyMarks.of(status));
    this.#onWayBack = new Array<boolean>(groupCount).fill(false);
    this.disk = new SimDisk(counts);
    this.points = new CrashPoints(counts);
    this.snapshots = new MemberSnapshots(groupCount, prng.fork('snapshots'), counts, this.points, now);
    this.#network = network;
    this.#chunks = chunksOf(index);
    this.seat = new Seat(index, memberCount);
    this.#transport = new SimTransport(network, index, () => this.seat.idsByPlace);
    this.#prng = prng;
    this.#faults = faults;
    this.#counts = counts;
    this.#now = now;
    this.#events = events;
  }

  /** Makes this member use vote notices, and overlap the confirmations of reads. */
  forceNotices(): void {
    this.#transport.reportedRoundTripUs = FORCED_ROUND_TRIP_US;
  }

  /** The group's status block, which outlasts a crash, as it outlasts a worker. */
  statusOf(group: GroupId): SharedArrayBuffer {
    return this.#groups[group].status;
  }

  get isUp(): boolean {
    return this.life !== undefined;
  }

  get isRunning(): boolean {
    return this.life !== undefined && this.pausedUntil <= this.#now();
  }

  /** Recovers from the disk and starts the member. A full disk or a crash during recovery leaves the member down. */
  start(clients: readonly SimClient[]): void {
    this.lives += 1;
    const device = new SimDevice(
      this.disk,
      this.#chunks,
      this.#prng.fork(`disk ${this.lives}`),
      this.#faults(),
      this.#counts,
      this.points,
      this.#now,
      (position, bytes) => visitRecords(position, bytes, (record) => this.#events.onRecord(this.index, record)),
    );
    try {
      this.#begin(device, clients);
    } catch (error) {
      device.crash();
      this.#goDown(error);
    }
  }

  #begin(device: SimDevice, clients: readonly SimClient[]): void {
    const paging = drawPaging(this.clock, this.#faults, this.#prng.fork(`paging ${this.lives}`), this.#counts);
    const machines = this.#groups.map(() =>
      paging === undefined ? new SimMachine(this.isMended) : new ColdMachine(this.isMended, this.#counts),
    );
    const assembly = this.#assemble(machines, clients, paging);
    this.#paging = assembly.paging;
    const { drivers } = assembly;
    addCosts(machines, drivers, this.clock, this.#faults(), this.#prng.fork(`costs ${this.lives}`), this.#counts);
    this.disk.damage.isMisdirecting = false;
    this.#events.onStart(this.index);
    const { log, retireLeftovers } = openWal({
      device,
      reader: new SimSegmentReader(this.disk),
      chunks: this.#chunks,
      checksum: softwareChecksum,
      identity: { clusterId: 1, nodeId: this.index + 1, logNumber: 0 },
      visitor: (record) => {
        this.#events.onRecord(this.index, record);
        recoverRecord(drivers[record.group], record);
      },
      onStateLost: () => {
        for (const driver of drivers) recoverLoss(driver);
      },
      mayRejoin: this.#memberCount > 2 || this.seat.epoch > 1,
      hasLostState: this.isWiped,
      aheadOffset: LOG_BLOCK_BYTES,
    });
    retireLeftovers();
    this.isWiped = false;
    if (this.#doubt) for (const driver of drivers) driver.replica.recovery.unverified(this.#doubt === 'refuted');
    const living = drivers.map((driver, group): LifeGroup => {
      const host = assembly.start(group, log);
      for (const client of clients) if (client.group === group) addLanes(host, this.index, client);
      return {
        host,
        driver,
        machine: machines[group],
        forwarding: assembly.forwardings.get(group),
        monotony: new MonotonyChecker(),
      };
    });
    const host = new GroupScheduler(
      log,
      this.#transport,
      living.map((group) => group.host),
      (group, error) => this.#onStopped(group.groupId, error),
      { onState: (state) => this.#counts.onLogState(state), onFlush: () => {} },
      new WakeupBitmap(this.block),
    );
    // The replay at a start is free, because `restartTicks` covers its time.
    this.clock.workMs = 0;
    this.life = { device, host, groups: living, hasFailed: false };
    this.#requireWayBack(living);
    this.#rejoinedAt = -1;
    this.#idleTicks = 0;
    if (living.some(({ driver }) => driver.replica.state.isRejoining)) {
      this.isForgetful = true;
      this.#counts.rejoin += 1;
    }
    this.#events.onRecovered(this.index, this.life);
  }

  /** Checks that every group that was rejoining at the last crash is still rejoining after recovery (rule S12). */
  #requireWayBack(groups: readonly LifeGroup[]): void {
    for (const { driver } of groups)
      if (this.#onWayBack[driver.groupId] === true && !driver.replica.state.isRejoining)
        this.#events.onViolation(`member ${this.index} forgot that it had forgotten`);
  }

  #assemble(
    machines: readonly SimMachine[],
    clients: readonly SimClient[],
    paging: SimulatedPaging | undefined,
  ): ReplicaAssembly {
    const forwards = clients.some(({ home }) => home >= 0);
    const { clock, seat, index, lives } = this;
    const { leaseMs, driftPpm } = clock.lease;
    const assembly: ReplicaAssembly = new ReplicaAssembly({
      nodeId: index + 1,
      worker: {
        ...{ memberIndex: seat.place, laneReplica: index, forwards, ownerEpoch: lives },
        ...{ memberNodeIds: [...seat.founders], memberCount: this.#memberCount },
        epochStatus: { announcedEpoch: this.#announcedEpoch, isHeld: false },
      },
      tuning: { leaseMs, clockDriftPpm: driftPpm, batchBytesTarget: 1 << 12, payloadBytesMax: LARGE_BYTES },
      groups: this.#groups,
      transport: this.#transport,
      clock,
      createMachine: (group) => machines[group],
      timing: { ...clock.timing, noticePauseMs: 0 },
      forwardQueueBytes: QUEUE_BYTES,
      hasCosts: this.#faults().costly > 0,
      paging,
      prngOf: (group) => this.#prng.fork(group === 0 ? `life ${lives}` : `life ${lives} of group ${group}`),
      outboxOf: (group) => outboxOf(index, group),
      observerOf: (group, status) => this.#observerOf(group, status, () => assembly.drivers[group]),
      snapshotsOf: (driver) => this.snapshots.begin(driver, this.#transport, lives, this.#faults(), clock.ms),
    });
    return assembly;
  }

  #observerOf(group: GroupId, status: GroupObserver, driver: () => GroupDriver): GroupObserver {
    return {
      onRole: (role, serial, leader, ballot) => {
        // The next start continues the leadership serials from the status block.
        status.onRole(role, serial, leader, ballot);
        if (role === LEADER && this.life !== undefined)
          this.#events.onLeader(this.index, group, driver().replica.state.promisedBallot);
      },
      onCommit: (watermark) => this.#events.onCommit(this.index, group, watermark),
      onApplied: (watermark, digest) => this.#events.onApplied(this.index, group, watermark, digest),
      onMembers: (set) => {
        this.seat.follow(set);
        this.#events.onMembers(this.index, group, set, driver().replica.state.firstSlot);
      },
      onDigest: (member, slot, isEqual) => {
        if (!isEqual)
          this.#events.onViolation(`member ${this.index} finds member ${member} deviating below slot ${slot}`);
      },
    };
  }

  /**
   * Handles a stopped group. A failed or damaged log marks the member for a restart, as a supervisor would. Any other
   * cause, except an injected poison command, is a violation.
   */
  #onStopped(group: GroupId, error: unknown): void {
    if (this.life?.groups[group]?.machine.isPoisoned === true) {
      this.#events.onPoisoned(group);
      return;
    }
    if (this.life !== undefined) this.life.hasFailed = true;
    const isDamage = error instanceof SynodError && error.code === 'ERR_SYNOD_LOG_DAMAGED';
    if (error instanceof LogFailure || (isDamage && this.disk.damage.isPending)) return;
    this.#events.onViolation(`member ${this.index} stopped: ${error instanceof Error ? error.stack : String(error)}`);
  }

  /** Takes the member down if `error` comes from an injected fault. Any other error is rethrown, and ends the run. */
  #goDown(error: unknown): void {
    const isLog = error instanceof SynodError && ['ERR_SYNOD_DISK_FULL', 'ERR_SYNOD_LOG_FAILED'].includes(error.code);
    if (!(isLog || error instanceof PowerLoss || error instanceof NoDescriptor || error instanceof ScratchFailure))
      throw error;
    this.#events.onDown(this.index, error.message);
  }

  crash(restartTick: number): void {
    this.life?.device.crash();
    this.snapshots.crash(this.life?.groups);
    for (const { driver, forwarding } of this.life?.groups ?? []) {
      if (driver.applier.phase === 'paused') this.#counts.crashWhilePaused += 1;
      this.#onWayBack[driver.groupId] = isOnWayBack(driver);
      this.#counts.forwardedRun += forwarding?.forwarder.sent ?? 0;
      this.#counts.forwardRewind += forwarding?.forwarder.rewinds ?? 0;
    }
    this.life = undefined;
    this.restartTick = restartTick;
    this.#network.drop(this.index);
  }

  /**
   * Corrupts durable data, which in an idle log may be the newest record. Returns false if there is nothing to corrupt
   * yet.
   */
  rot(prng: Prng, mayStrikeIdle: boolean): boolean {
    // A member whose ticks have stalled never declares its latest records durable, so a log with writes since the last
    // tick does not count as idle.
    const isStill = this.life?.host.log.submissions === this.#submissions;
    const isIdle = isStill && this.#idleTicks >= IDLE_TICKS;
    this.isForgetful = this.disk.rot(prng, mayStrikeIdle && isIdle);
    return this.isForgetful;
  }

  /** Makes one of the next writes land at the position of an older write. */
  misdirect(): void {
    this.disk.damage.isMisdirecting = true;
    this.isForgetful = true;
  }

  /**
   * Deletes the directory while the member is down. Without the operator's permission, the member cannot rejoin (rule
   * S13).
   */
  wipe(mayRejoin: boolean): void {
    this.disk.wipe();
    this.snapshots.wipe();
    this.isForgetful = true;
    this.isWiped = mayRejoin;
    this.isOut = !mayRejoin;
  }

  /** Replaces the directory with an old copy while the member is down. */
  putBack(copy: DiskCopy, isRolledBack: boolean): void {
    this.disk.putBack(copy.segments);
    this.snapshots.putBack(copy.shelves);
    this.doubt(isRolledBack);
    this.hasOldCopy = true;
    // The node learns the current epoch from its peers' probes before it may take part (rule T19).
    this.#announcedEpoch = this.seat.epoch;
  }

  /** Marks the directory as an unverified copy of unknown age. */
  doubt(isRolledBack = false): void {
    this.#doubt = isRolledBack ? 'refuted' : 'copy';
    this.isForgetful = true;
  }

  /** Notifies this member that its link to `other` is lost. */
  suspect(other: SimMember): void {
    const place = this.seat.placeOf(other.index);
    if (this.isRunning && place >= 0) this.life?.host.suspect(place);
  }

  /** Runs one iteration of the event loop, and returns the amount of work done. */
  turn(): number {
    const life = this.life as Life;
    if (this.clock.isBusy) return 0;
    this.clock.beginTurn();
    this.#tickedAtMs ??= this.clock.ms[0];
    const endCrossings = countCrossings(life.groups, this.#counts);
    const work = this.#live(() => {
      life.device.advance();
      const done = life.host.doWork() + (this.#paging?.work() ?? 0);
      if (done === 0 && this.#now() % PROBE_TICKS === 0 && this.clock.ms[0] === this.#tickedAtMs)
        visitSkipped(life, (group) =>
          this.#events.onViolation(`member ${this.index} skips the work of group ${group}`),
        );
      return this.points.passSnapshot(done);
    });
    for (const { driver, monotony, machine } of life.groups) {
      monotony.onEvent(this.index, driver.replica.state);
      if (monotony.violation !== '') this.#events.onViolation(monotony.violation);
      if (machine.violation !== '') this.#events.onViolation(`member ${this.index}: ${machine.violation}`);
    }
    endCrossings();
    this.snapshots.count(life.groups);
    if (this.isForgetful) this.#seeRejoined(life);
    return work;
  }

  /** Runs `part`, and takes the member down if an injected fault interrupts it. */
  #live(part: () => number): number {
    try {
      return part();
    } catch (error) {
      this.#goDown(error);
      return 1;
    }
  }

  /** Marks rejoining as complete once the promises that ended it are durable in every group. */
  #seeRejoined({ host, groups }: Life): void {
    if (groups.some(({ driver }) => isOnWayBack(driver))) return;
    if (this.#rejoinedAt < 0) this.#rejoinedAt = host.log.appendedPosition;
    if (host.log.durablePosition < this.#rejoinedAt) return;
    this.isForgetful = this.disk.damage.isComing;
    this.#doubt = undefined;
    this.hasOldCopy = false;
  }

  /** Advances virtual time by one tick, scaled by the rate of the member's clock. */
  passTick(): void {
    if (this.clock.isBusy) return;
    this.clock.debt += this.clock.rate;
    const { device, host } = this.life as Life;
    while (this.life !== undefined && this.clock.takeTick()) {
      this.#counts.rest += host.groups.filter(({ driver }) => driver.replica.state.isQuiesced).length;
      this.#idleTicks = device.isIdle && host.log.submissions === this.#submissions ? this.#idleTicks + 1 : 0;
      this.#submissions = host.log.submissions;
      this.#tickedAtMs = undefined;
      this.#live(() => {
        host.tick();
        this.#paging?.tick();
        return 1;
      });
    }
  }
}
