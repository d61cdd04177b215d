/** Builds the groups of one replica with the production `GroupBuilder`, for tests that run replicas in one thread. */

import type { MessagePort } from 'node:worker_threads';
import type { StateMachine } from '../../src/api/state-machine.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import { finishSteps } from '../../src/base/steps.ts';
import type { GroupId } from '../../src/base/types.ts';
import { makeReplyMemory } from '../../src/machine/command-batch.ts';
import { makePortableBulk } from '../../src/platform/memory/bulk-copy.ts';
import type { SessionTable } from '../../src/replica/apply/session-table.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { Forwarding } from '../../src/replica/requests/forwarding.ts';
import { StartProgress } from '../../src/replica/status/status-reporter.ts';
import { GroupBuilder, type SimulationPorts, type WorkerClock } from '../../src/replica/worker/group-builder.ts';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import type { GroupData, LogData, Tuning, WorkerData } from '../../src/replica/worker/protocol.ts';
import { createStatusBlock } from '../../src/rings/status-block.ts';
import type { Wal } from '../../src/storage/wal/wal.ts';
import type { Transport } from '../../src/transport/transport.ts';
import { hosted } from './hosted.ts';
import { makeHostedLog, makeWorkerData } from './worker-data.ts';

/** The wall clock at monotonic time 0, unless a test has its own. */
export const EPOCH_MS = 1.8e12;
const replyMemory = makeReplyMemory();
/** The test opens the WAL itself, so all replicas can share this description and its unused memory. */
const { log: LOG } = makeHostedLog(0, []);
const WORKER = makeWorkerData(undefined as unknown as MessagePort);

export interface AssemblyOptions extends SimulationPorts {
  nodeId: number;
  worker: Pick<
    WorkerData,
    'memberIndex' | 'laneReplica' | 'memberNodeIds' | 'memberCount' | 'forwards' | 'ownerEpoch'
  > &
    Partial<Pick<WorkerData, 'epochStatus'>>;
  tuning: Partial<Tuning>;
  groups: readonly GroupData[];
  transport: Transport;
  clock: WorkerClock;
  createMachine(groupId: GroupId): StateMachine;
}

/** Describes a group without lanes. Its status block outlasts a restart, as in production. */
export function groupData(groupId: GroupId, preferredMember: number, readGrants = false): GroupData {
  return { groupId, preferredMember, mayLead: true, status: createStatusBlock(readGrants), lanes: [] };
}

export class ReplicaAssembly {
  /** One driver per group. Pass the recovered records to a driver before calling `start` for its group. */
  readonly drivers: readonly GroupDriver[];
  /** For each started group of a node, the component that forwards client requests to the leader. */
  readonly forwardings = new Map<GroupId, Forwarding>();
  readonly #builder: GroupBuilder;
  readonly #groups: readonly GroupData[];
  readonly #log: LogData;

  constructor({ nodeId, worker, tuning, groups, transport, clock, createMachine, ...simulation }: AssemblyOptions) {
    const post = (): void => {};
    this.#groups = groups;
    this.#log = { ...LOG, nodeId };
    this.#builder = new GroupBuilder({
      data: {
        ...{ ...WORKER, ...worker, shards: groups.length, logs: [{ log: this.#log, groups: [...groups] }] },
        tuning: { ...WORKER.tuning, timeStages: false, ...tuning },
      },
      clock: {
        ms: clock.ms,
        countsSuspend: clock.countsSuspend,
        read: () => clock.read(),
        wallMs: () => clock.wallMs?.() ?? EPOCH_MS + Math.floor(clock.ms[0]),
      },
      ...{ transport, post, replyMemory, bulk: makePortableBulk(crc32c), checksum: crc32c, addon: undefined },
      createMachine: ({ groupId }) => hosted(createMachine(groupId)),
      notifyClient: () => {},
      progress: new StartProgress(post),
      simulation: {
        ...simulation,
        isReconfigurable: true,
        onForwarding: (groupId, one) => this.forwardings.set(groupId, one),
      },
    });
    this.drivers = groups.map((group) => this.#builder.makeDriver(group));
  }

  get paging(): GroupBuilder['paging'] {
    return this.#builder.paging;
  }

  sessionsOf(groupId: GroupId): SessionTable {
    return this.#builder.sessionsOf(groupId);
  }

  /** Ends the recovery of a group, and returns its runner. */
  start(index: number, log: Wal): GroupRunner {
    return finishSteps(this.#builder.makeHost(this.#groups[index], this.drivers[index], log, this.#log));
  }
}
