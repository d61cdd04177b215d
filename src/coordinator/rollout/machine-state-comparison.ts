/**
 * Detects diverging replicas of a machine whose state is a plain JavaScript value. The replicas hash their states at
 * the same slots (replica/apply/state-scanner), and this module compares the hashes.
 *
 *   worker ─▶ hash at a watermark ─▶ stored here and sent to the other nodes ─▶ two hashes differ ─▶ report
 *
 * A replica whose hash differs from that of most voters is stopped. A difference that stops no replica is shown in the status.
 *
 * A difference shows nondeterminism only between members that applied the same commands, so each hash names its log.
 * A replica without a hash confirms no other: it may merely be empty, or hold a value that only its code creates.
 */
import { OVERFLOW_CAUSE, SEE_SAFE_CODE } from '../../machine/environment/mistakes.ts';
import type { StateReport } from '../../replica/worker/protocol.ts';

export interface StateHashMessage {
  stateHash: StateReport | HashRequest;
}

interface HashRequest {
  groupId: number;
  isRequest: true;
}

/** Learns the results of comparisons, and the requests of other nodes. */
export interface ComparisonListener {
  /** The local state at `watermark` was compared without being outvoted, or neither it nor a majority has a hash. */
  onCompared(shard: number, watermark: number): void;
  onRequest(shard: number): void;
}

export interface ComparisonPorts {
  /** The node id of each replica in this process. */
  localIds: readonly number[];
  /** The ids of the members in other processes. */
  others(): readonly number[];
  /** The ids of the members that do not vote. */
  standbys(): readonly number[];
  send(nodeId: number, message: StateHashMessage): void;
  stop(shard: number, replica: number, watermark: number): void;
  reportDivergence(shard: number, text: string): void;
  warn(text: string): void;
}

/** The number of recent reports that are kept per shard and member, so that lagging replicas can still be compared. */
const REPORTS_KEPT = 16;
const RUNBOOK = 'Follow "Replicas have diverged" in recovery.md.';

export class StateComparison {
  listener: ComparisonListener | undefined;
  readonly #ports: ComparisonPorts;
  readonly #readsNotes: (nodeId: number) => boolean;
  /** By shard and node id, the newest report first. */
  readonly #reports = new Map<number, Map<number, StateReport[]>>();
  /** By shard and node id, the watermark of the member's latest report, if that had no hash. */
  readonly #unhashed = new Map<number, Map<number, number>>();
  #hasWarned = false;
  /** The shards whose divergence was reported. */
  readonly #reported = new Set<number>();
  /** By shard, the watermark of the latest difference that no majority has settled. */
  readonly #unsettled = new Map<number, number>();

  constructor(ports: ComparisonPorts, readsNotes: (nodeId: number) => boolean) {
    this.#ports = ports;
    this.#readsNotes = readsNotes;
  }

  onLocal(replica: number, { groupId, watermark, hash, log }: StateReport): void {
    const stateHash = { groupId, watermark, hash, log };
    for (const id of this.#ports.others()) this.#send(id, stateHash);
    this.#add(this.#ports.localIds[replica], stateHash);
  }

  /** Repeats the latest hashes for a node that has connected. An idle shard would not be compared with it otherwise. */
  onLink(nodeId: number): void {
    for (const shard of this.#reports.keys()) this.#sendLatest(nodeId, shard);
  }

  /** Asks the other nodes for a hash of the shard. */
  askOthers(groupId: number): void {
    for (const id of this.#ports.others()) this.#send(id, { groupId, isRequest: true });
  }

  #sendLatest(nodeId: number, shard: number): void {
    const latest = this.#reports.get(shard)?.get(this.#ports.localIds[0])?.[0];
    if (latest !== undefined) this.#send(nodeId, latest);
  }

  #send(nodeId: number, stateHash: StateReport | HashRequest): void {
    if (this.#readsNotes(nodeId)) this.#ports.send(nodeId, { stateHash });
  }

  /** Describes a difference between the replicas of a shard that all keep serving, if there is one. */
  describe(shard: number): string | undefined {
    if (!this.#unsettled.has(shard)) return undefined;
    return `The replicas of shard ${shard} have different states. None has stopped, because no majority agrees. ${RUNBOOK}`;
  }

  /** A malformed message is ignored, as if it had been lost. */
  onPeerMessage(nodeId: number, { stateHash }: StateHashMessage): void {
    if (!Number.isInteger(stateHash?.groupId)) return;
    if ('isRequest' in stateHash) {
      this.#sendLatest(nodeId, stateHash.groupId);
      this.listener?.onRequest(stateHash.groupId);
    } else if ([stateHash.watermark, stateHash.hash ?? 0].every(Number.isInteger)) this.#add(nodeId, stateHash);
  }

  #add(nodeId: number, report: StateReport): void {
    const { groupId: shard, watermark } = report;
    const unhashed = this.#unhashed.get(shard) ?? new Map<number, number>();
    if (report.hash === undefined) this.#unhashed.set(shard, unhashed.set(nodeId, watermark));
    else {
      // A member that is asked repeats its last hash, which may be older.
      if (watermark >= (unhashed.get(nodeId) ?? 0)) unhashed.delete(nodeId);
      this.#addHash(nodeId, report);
    }
    if (unhashed.size > 0) this.#judgeUnhashed(shard, unhashed);
  }

  /** There is nothing to compare only if this replica and most voters lack a hash. */
  #judgeUnhashed(shard: number, unhashed: ReadonlyMap<number, number>): void {
    const voters = this.#voters;
    const own = unhashed.get(this.#ports.localIds[0]);
    if (own !== undefined && 2 * voters.filter((id) => unhashed.has(id)).length > voters.length)
      this.listener?.onCompared(shard, own);
    const hashedAt = Array.from(this.#reports.get(shard)?.values() ?? [], ([latest]) => latest.watermark);
    const lacking = [...unhashed].find(([, watermark]) => hashedAt.includes(watermark));
    if (lacking === undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    this.#ports.warn(
      `The state of shard ${shard} at node ${lacking[0]} cannot be compared with that of other members, which can keep a node from becoming ready. Look for a function or a class instance that only its code stores.`,
    );
  }

  #addHash(nodeId: number, report: StateReport): void {
    const { groupId: shard, watermark } = report;
    const { localIds, others } = this.#ports;
    const members = [...localIds, ...others()];
    const byNode = this.#reports.get(shard) ?? new Map<number, StateReport[]>();
    this.#reports.set(shard, byNode.set(nodeId, [report, ...(byNode.get(nodeId) ?? [])].slice(0, REPORTS_KEPT)));
    const reports = new Map<number, StateReport>();
    for (const [id, recent] of byNode) {
      const found = recent.find((one) => one.watermark === watermark);
      if (!members.includes(id)) byNode.delete(id);
      else if (found !== undefined) reports.set(id, found);
    }
    const own = localIds.map((id) => reports.get(id)).find((one) => one !== undefined);
    if (own === undefined) return;
    const hashes = new Map<number, number>();
    for (const [id, other] of reports) if (!haveOtherLogs(own, other)) hashes.set(id, other.hash as number);
    const right = this.#majorityHash(hashes);
    const isDifferent = new Set(hashes.values()).size > 1;
    if (watermark >= (this.#unsettled.get(shard) ?? 0)) {
      if (right !== undefined) this.#unsettled.delete(shard);
      else if (isDifferent) this.#unsettled.set(shard, watermark);
    }
    if (isDifferent) this.#onDifference(shard, watermark, hashes, right);
    const isFinal = right === undefined ? this.#voters.every((id) => hashes.has(id)) : right === own.hash;
    if (isFinal) this.listener?.onCompared(shard, watermark);
  }

  get #voters(): number[] {
    const standbys = this.#ports.standbys();
    return [...this.#ports.localIds, ...this.#ports.others()].filter((id) => !standbys.includes(id));
  }

  #majorityHash(hashes: ReadonlyMap<number, number>): number | undefined {
    const voters = this.#voters;
    const all = voters.flatMap((id) => hashes.get(id) ?? []);
    return all.find((hash) => 2 * all.filter((other) => other === hash).length > voters.length);
  }

  #onDifference(
    shard: number,
    watermark: number,
    hashes: ReadonlyMap<number, number>,
    right: number | undefined,
  ): void {
    const { localIds } = this.#ports;
    if (right !== undefined) {
      for (const [replica, id] of localIds.entries())
        if ((hashes.get(id) ?? right) !== right) this.#ports.stop(shard, replica, watermark);
    }
    if (this.#reported.has(shard)) return;
    this.#reported.add(shard);
    this.#ports.reportDivergence(
      shard,
      `The replicas of shard ${shard} have different states at slot ${watermark}. Either their code differed without a new version, or the machine is not deterministic. Look for clocks or randomness in init and migrate; for I/O, performance.now(), node:crypto or module variables in apply; and for a query that changes the state. ${OVERFLOW_CAUSE} ${SEE_SAFE_CODE} ${RUNBOOK}`,
    );
  }
}

function haveOtherLogs({ log: a }: StateReport, { log: b }: StateReport): boolean {
  return a?.origin === b?.origin && a?.hash !== b?.hash;
}
