/** What the archive's writer needs of the running cluster or node. */
import { machineLabel } from '../api/machine-identity.ts';
import { keysOfShards } from '../api/routing.ts';
import { machineInHead } from '../backup/format.ts';
import { liveBackupSource } from '../backup/live-source.ts';
import type { BackupSource } from '../backup/take.ts';
import type { GroupId, Slot } from '../base/types.ts';
import { awaitApplied, barrierOf } from '../capture/barrier.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { inEachShard } from '../coordinator/each-shard.ts';
import type { HistoryIdentity } from '../replica/apply/history-identity.ts';
import type { ChosenSlots } from '../replica/worker/protocol.ts';
import type { LogEnd } from '../storage/datadir/log-ends-file.ts';
import type { Run } from './format.ts';

/** The leader of this shard writes the archive. */
const WRITER_SHARD = 0;
/** This many fit APP_MESSAGE_BYTES_MAX. */
const ENDS_PER_MESSAGE = 150;

export class ArchiveSource {
  readonly shards: number;
  readonly keepMs: number;
  readonly #coordinator: Coordinator;
  /** A key of each shard. */
  readonly #keys: readonly string[];
  #settledMs = 0;
  #isSettling = false;

  constructor(coordinator: Coordinator) {
    this.#coordinator = coordinator;
    this.#keys = keysOfShards(coordinator.parts.routing);
    this.shards = coordinator.config.shards;
    this.keepMs = coordinator.config.archiveMs;
  }

  /**
   * Is undefined unless this process should write. It differs for each leadership of a node, because another one may
   * have written in between.
   */
  get term(): number | undefined {
    const { calls, topology, peers } = this.#coordinator;
    if (peers === undefined) return 0;
    const leads = topology.hosted.includes(calls.router.leaderOf(WRITER_SHARD));
    return leads ? calls.router.statusOf(WRITER_SHARD, 0).leadership : undefined;
  }

  /** The id of the node that should write the archive, or 0. */
  get leader(): number {
    const { calls, topology } = this.#coordinator;
    return topology.nodeIds[calls.router.leaderOf(WRITER_SHARD)] ?? 0;
  }

  /** False once the coordinator closes or is being resharded. The workers then still run, but take no calls. */
  get takesCalls(): boolean {
    const { calls } = this.#coordinator;
    return !calls.isClosing && !calls.isRetired;
  }

  /** True if the state can no longer change by a call or a message, so that a base needs no barrier and no hold. */
  get isAtRest(): boolean {
    const { calls, peers } = this.#coordinator;
    return calls.isClosing && !calls.isRetired && (peers?.others.length ?? 0) === 0;
  }

  history(): Promise<HistoryIdentity | undefined> {
    return this.#coordinator.history();
  }

  applied(shard: GroupId): Slot {
    return Math.max(...this.#coordinator.statusesOf(shard).map(({ applied }) => applied));
  }

  /** True if the shard has stopped here, or its results are disputed. */
  hasFailed(shard: GroupId): boolean {
    return this.#coordinator.calls.router.failureOf(shard) !== undefined;
  }

  /** Returns a number that changes with each command, and with each write of a timer. Other slots only carry time. */
  activity(): number {
    let sum = 0;
    for (let shard = 0; shard < this.shards; shard++)
      for (const status of this.#coordinator.statusesOf(shard)) {
        status.sampleApplied();
        sum += status.commands + status.sampledDigest;
      }
    return sum;
  }

  /** Returns, for each shard, an applied slot from which on nothing had been chosen at some time, which may be 0. */
  confirmedEnds(): LogEnd[] {
    const coordinator = this.#coordinator;
    if (coordinator.peers !== undefined) return coordinator.peers.confirmedEnds();
    const atMs = Date.now();
    return Array.from({ length: this.shards }, (_, shard) => {
      const [statuses, slot] = [coordinator.statusesOf(shard), this.applied(shard)];
      const behind = statuses.filter(({ votesEnd }) => votesEnd >= 0 && votesEnd <= slot);
      return { atMs: 2 * behind.length > statuses.length ? atMs : 0, slot };
    });
  }

  /** Returns a recent time that a majority's clocks have reached, or 0. */
  agreedMs(): number {
    if (this.#coordinator.peers === undefined) return Date.now();
    return this.confirmedEnds().reduce((latest, { atMs }) => Math.max(latest, atMs), 0);
  }

  /** Waits until this process has applied every acknowledged write of the shard, if it can still ask. */
  async settle(shard: GroupId): Promise<void> {
    if (this.takesCalls) await awaitApplied(barrierOf(this.#coordinator), shard, this.#keys[shard]);
  }

  /**
   * While the members change, no majority confirms the ends of the logs, so each call begins a round of reads instead.
   * Returns the start of the last round that has succeeded: this process has applied every earlier write. Otherwise returns 0.
   */
  settledMs(): number {
    if (this.#coordinator.peers?.members.isChanging !== true || !this.takesCalls) return 0;
    if (!this.#isSettling) void this.#settleAll();
    return this.#settledMs;
  }

  async #settleAll(): Promise<void> {
    const beganMs = Date.now();
    this.#isSettling = true;
    try {
      await inEachShard(this.shards, (shard) => this.settle(shard));
      this.#settledMs = beganMs;
    } catch {
      // reason: the lag grows, and is reported.
    }
    this.#isSettling = false;
  }

  /** Lets a node that was paused or cut off learn that it no longer leads. */
  async confirmLead(): Promise<void> {
    if ((this.#coordinator.peers?.others.length ?? 0) > 0) await this.settle(WRITER_SHARD);
  }

  copy(shard: GroupId, first: Slot, bytesMax: number): Promise<ChosenSlots> {
    return this.#coordinator.chosen(shard, first, bytesMax);
  }

  /** Has each shard's log kept from its slot on, as for a lagging member, here and at every member with the setting. */
  keep(ends: [GroupId, Slot][]): void {
    const { peers } = this.#coordinator;
    for (const [shard, slot] of ends) this.#coordinator.keepLog(shard, slot);
    for (const id of peers?.others.filter((other) => peers.archiveNotes.get(other) !== undefined) ?? [])
      for (let at = 0; at < ends.length; at += ENDS_PER_MESSAGE)
        peers?.send(id, { archiveEnds: ends.slice(at, at + ENDS_PER_MESSAGE) });
  }

  /** Returns the source of a base. */
  images(): BackupSource {
    const source = liveBackupSource(this.#coordinator, { keepsPast: true });
    if (!this.isAtRest) return source;
    return { ...source, messages: undefined, settle: async (shard) => Math.max(1, this.applied(shard)) };
  }

  /** Changes whenever the machine might give logged commands other results. */
  get code(): string {
    const { fingerprint, sortedOptionsHash, timeZone } = this.#coordinator.parts.machine?.announced ?? {};
    return [fingerprint, sortedOptionsHash, timeZone].join(' ');
  }

  describe(history: HistoryIdentity): Pick<Run, 'keepMs' | 'cluster' | 'machine'> {
    const { config, peers, parts } = this.#coordinator;
    const { clusterId: id, machine } = parts;
    return {
      keepMs: this.keepMs,
      cluster: { id, history, lineage: peers?.members.lineage },
      machine: {
        builtIn: machineInHead(config.machine),
        label: machine === undefined ? config.machine : machineLabel(machine.machine.identity),
        options: config.machineOptions,
        beganAsKv: machine?.setup.beganAsKv,
        timeZone: machine?.announced.timeZone,
      },
    };
  }
}
