/**
 * Records rejected and aborted connections. Each is counted in the shared link status memory. It is also logged, unless
 * an identical rejection was logged recently, so that a flood of connections cannot flood the log.
 */

import { REASONS, type Reason } from '../../api/status/link-reasons.ts';
import { recurringWarnings } from '../../base/warning-limit.ts';
import type { LinkStatusWriter } from '../link-status.ts';

export interface PeerRejection {
  /** The peer's member index, or -1 if the peer did not identify itself as a member. */
  memberIndex: number;
  /** True if the peer rejected this node, and false if this node rejected the peer. */
  isByPeer: boolean;
  address: string;
  reason: Reason;
  detail: string;
}

export type ReportRefusal = (refusal: PeerRejection, message: string) => void;

export class PeerRejections {
  readonly #lineOf: (memberIndex: number) => LinkStatusWriter;
  readonly #nodeIdOf: (memberIndex: number) => number;
  readonly #report: ReportRefusal;
  readonly #recent = recurringWarnings();
  readonly #now: () => number;

  constructor(
    lineOf: (memberIndex: number) => LinkStatusWriter,
    nodeIdOf: (memberIndex: number) => number,
    report: ReportRefusal,
    now: () => number,
  ) {
    this.#lineOf = lineOf;
    this.#nodeIdOf = nodeIdOf;
    this.#report = report;
    this.#now = now;
  }

  add(refusal: PeerRejection): void {
    this.#lineOf(refusal.memberIndex).addRefusal(refusal.reason);
    const { memberIndex, isByPeer, reason, address } = refusal;
    if (!this.#recent.admits(`${memberIndex} ${isByPeer} ${reason} ${address}`, '', this.#now())) return;
    this.#report(refusal, messageOf(refusal, this.#nodeIdOf(memberIndex)));
  }
}

function messageOf({ memberIndex, isByPeer, address, reason, detail }: PeerRejection, nodeId: number): string {
  const who = memberIndex < 0 ? 'An unidentified client' : `Node ${nodeId}`;
  const from = address === '' ? '' : ` at ${address}`;
  const { text } = REASONS[reason];
  const what = detail === '' ? text : `${text} (${detail})`;
  return isByPeer ? `${who}${from} refused this node: ${what}.` : `${who}${from} was refused: ${what}.`;
}
