/** What each worker of a process receives at birth, made anew for every life. */
import type { CommonConfig } from '../../config/index.ts';

import type { HostedLog, LaneData, WorkerData } from '../../replica/worker/protocol.ts';
import type { TransportWorker } from '../../transport/link/worker-protocol.ts';
import type { MachineDeployment } from '../machine-deployment.ts';
import { LeaderBalancer } from './leader-balancer.ts';
import { type LogMemory, SharedMemory, type WorkerMemory } from './shared-memory.ts';
import type { Supervisor } from './supervisor.ts';
import { groupsOfLog, isWhole, type Topology, workerOfGroup } from './topology.ts';

/** Where the replicas of this process live; the paths are empty where logs are volatile. */
export interface ReplicaDirectories {
  clusterId: number;
  /** The part of a key within `{…}` decides on its shard; false for directories that were made before that. */
  routesByTag: boolean;
  logDirectory(replica: number, log: number): string;
  snapshotDirectory(replica: number): string;
  /** The replica's logs must say that they forgot, before anything is voted. */
  isForgotten(replica: number): boolean;
  /** Ids of the first epoch's members, where they are others now; empty where the replica joined later. */
  firstMembers?: readonly number[];
  /** Its directory may be an old copy, or stands in the place of a lost one (I24). */
  isInDoubt(replica: number): boolean;
  /** Others know later answers of it (S12); absent where all replicas are at hand at the start. */
  isRefuted?(replica: number): boolean;
  /** Where a log must end at least (T18); 0 = not known. */
  endOf(replica: number, log: number): number;
  /** Every group of the replica holds what the others know: its doubt is over. */
  trust(replica: number): void;
  standing?(): WorkerData['standing'];
  lock: WorkerData['lock'];
}

/** The lanes that are open now. */
type LanesOf = (replica: number, group: number) => LaneData[];

export class WorkerDataFactory {
  readonly config: CommonConfig;
  readonly topology: Topology;
  readonly homes: ReplicaDirectories;
  readonly memory: SharedMemory;
  readonly leading: LeaderBalancer;
  machine: MachineDeployment | undefined;

  constructor(config: CommonConfig, topology: Topology, homes: ReplicaDirectories) {
    this.config = config;
    this.topology = topology;
    this.homes = homes;
    this.memory = new SharedMemory(config, topology);
    this.leading = new LeaderBalancer(config, topology, this.memory.status);
  }

  of(replica: number, worker: number, lanesOf: LanesOf): Omit<WorkerData, 'ownerEpoch' | 'control'> {
    const config = this.config;
    const { nodeIds, hosted, workers, voters = nodeIds } = this.topology;
    const { block, logs } = this.memory.workers[replica][worker] as WorkerMemory;
    return {
      memberIndex: hosted[replica],
      laneReplica: replica,
      forwards: !isWhole(this.topology),
      memberNodeIds: [...(this.homes.firstMembers ?? nodeIds)],
      memberCount: voters.length,
      standing: this.homes.standing?.(),
      shards: config.shards,
      block,
      clientDoorbell: this.memory.clientDoorbell,
      logs: logs.map((memory) => this.#log(replica, memory, lanesOf)),
      snapshots: {
        directory: this.homes.snapshotDirectory(replica),
        everyBytes: config.snapshotLogBytes,
        everyMs: config.snapshotIntervalMs,
        kept: config.snapshotsKept,
        sendBytesPerSecond: config.snapshotSendBytesPerSecond,
        turn: { block: this.memory.snapshotTurn, worker: replica * workers + worker },
      },
      peers: this.memory.peersOf(replica, worker),
      lock: this.homes.lock,
      votePayload: this.leading.payload,
      machine: config.machine,
      machineSetup: this.machine && { ...this.machine.setup, isAgreed: this.machine.isAgreed },
      seed: config.seed,
      native: config.native,
      tuning: {
        tickMs: config.tickMs,
        heartbeatTicks: config.heartbeatTicks,
        electionTimeoutTicks: config.electionTimeoutTicks,
        electionJitterTicks: config.electionJitterTicks,
        leaseMs: config.leaseMs,
        clockDriftPpm: config.clockDriftPpm,
        batchBytesTarget: config.batchBytes,
        windowSlotsMax: config.windowSlots,
        timeStages: config.timeStages,
        spinUs: config.spinUs,
        payloadBytesMax: config.payloadBytesMax,
      },
    };
  }

  /** The workers are told from now on of who should lead, and may. */
  lead(workers: Supervisor, warn: (text: string) => void): void {
    this.leading.begin({
      post: (replica, group, message) => workers.slot(replica, workerOfGroup(group, this.topology)).post(message),
      warn,
    });
  }

  /** The workers of a replica as the transport worker sees them. */
  transported(replica: number): TransportWorker[] {
    const groups = Array.from({ length: this.config.shards }, (_, group) => group);
    return this.memory.workers[replica].map(({ block }, workerIndex) => ({
      workerIndex,
      groups: groups.filter((group) => workerOfGroup(group, this.topology) === workerIndex),
      block,
      links: this.memory.transportLinksOf(replica, workerIndex),
    }));
  }

  #log(replica: number, { logNumber, ...memory }: LogMemory, lanesOf: LanesOf): HostedLog {
    const { nodeIds, hosted, logs } = this.topology;
    return {
      log: {
        ...memory,
        logNumber,
        directory: this.homes.logDirectory(replica, logNumber),
        durability: this.config.durability,
        clusterId: this.homes.clusterId,
        nodeId: nodeIds[hosted[replica]],
        isForgotten: this.homes.isForgotten(replica),
        isInDoubt: this.homes.isInDoubt(replica),
        isRefuted: this.homes.isRefuted?.(replica) === true,
        end: this.homes.endOf(replica, logNumber),
      },
      groups: groupsOfLog(logNumber, logs, this.config.shards).map((groupId) => ({
        groupId,
        ...this.leading.placeOf(replica, groupId),
        status: this.memory.status[replica][groupId],
        lanes: lanesOf(replica, groupId),
      })),
    };
  }
}
