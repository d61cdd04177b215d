/**
 * Detects diverging replicas of a machine whose state is a plain JavaScript value. The replicas hash their states at
 * the same slots (replica/apply/state-scanner), and this module compares the hashes.
 *
 *   worker ─▶ hash at a watermark ─▶ stored here and sent to the other nodes ─▶ two hashes differ ─▶ report
 *
 * If the machine declares a version, a replica whose hash differs from the majority's is stopped. Without a version the
 * difference is only reported, because the machine may have been written before Synod compared states, or the operator
 * may be deploying new code node by node.
 *
 * A difference shows nondeterminism only between members that applied the same commands, so each hash names its log.
 */
import type { StateReport } from '../replica/worker/protocol.ts';

export interface ComparisonPorts {
  /** The node id of each replica in this process. */
  localIds: readonly number[];
  /** The ids of the members in other processes. */
  others(): readonly number[];
  send(nodeId: number, bytes: Uint8Array): void;
  stop(shard: number, replica: number, watermark: number): void;
  reportDivergence(shard: number, text: string): void;
}

const PREFIX = Buffer.from('{"stateHash":');
/** The number of recent reports that are kept per shard and member, so that lagging replicas can still be compared. */
const REPORTS_KEPT = 16;

export class StateComparison {
  readonly #ports: ComparisonPorts;
  readonly #version: number;
  readonly #readsNotes: (nodeId: number) => boolean;
  /** By shard and node id, the newest report first. */
  readonly #reports = new Map<number, Map<number, StateReport[]>>();
  /** The shards whose divergence was reported. */
  readonly #reported = new Set<number>();

  constructor(ports: ComparisonPorts, version: number, readsNotes: (nodeId: number) => boolean) {
    this.#ports = ports;
    this.#version = version;
    this.#readsNotes = readsNotes;
  }

  onLocal(replica: number, { groupId, watermark, hash, log }: StateReport): void {
    const stateHash = { groupId, watermark, hash, log };
    const note = Buffer.from(JSON.stringify({ stateHash }));
    for (const id of this.#ports.others().filter(this.#readsNotes)) this.#ports.send(id, note);
    this.#add(this.#ports.localIds[replica], stateHash);
  }

  /** Handles a message from another node. Returns false if the message is not a state hash. */
  onPeerMessage(nodeId: number, bytes: Uint8Array): boolean {
    if (Buffer.compare(bytes.subarray(0, PREFIX.length), PREFIX) !== 0) return false;
    try {
      const { stateHash } = JSON.parse(Buffer.from(bytes).toString()) as { stateHash: StateReport };
      if ([stateHash.groupId, stateHash.watermark, stateHash.hash].every(Number.isInteger))
        this.#add(nodeId, stateHash);
    } catch {
      // A malformed message is ignored, as if it had been lost.
    }
    return true;
  }

  #add(nodeId: number, report: StateReport): void {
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
    for (const [id, other] of reports) if (!haveOtherLogs(own, other)) hashes.set(id, other.hash);
    if (new Set(hashes.values()).size > 1) this.#onDifference(shard, watermark, hashes);
  }

  #onDifference(shard: number, watermark: number, hashes: ReadonlyMap<number, number>): void {
    const { localIds } = this.#ports;
    const all = [...hashes.values()];
    const members = localIds.length + this.#ports.others().length;
    const right = all.find((hash) => 2 * all.filter((other) => other === hash).length > members);
    if (right !== undefined && this.#version > 0) {
      for (const [replica, id] of localIds.entries())
        if ((hashes.get(id) ?? right) !== right) this.#ports.stop(shard, replica, watermark);
    }
    if (this.#reported.has(shard)) return;
    this.#reported.add(shard);
    this.#ports.reportDivergence(
      shard,
      `The replicas of shard ${shard} have different states at slot ${watermark}. Either their code differed without a new version, or the machine is not deterministic. Look for clocks or randomness in init and migrate; for I/O, performance.now(), node:crypto or module variables in apply; and for a query that changes the state.`,
    );
  }
}

function haveOtherLogs({ log: a }: StateReport, { log: b }: StateReport): boolean {
  return a?.origin === b?.origin && a?.hash !== b?.hash;
}
