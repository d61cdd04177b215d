/**
 * Keeps account of who was turned away or cut off: every case is counted in the link status block, and reported in words unless
 * the same was reported moments ago. A flood of strangers makes a counter run, not a log.
 */

import { REASONS, type Reason } from '../../api/link-reasons.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import type { LinkStatusWriter } from '../link-status.ts';

export interface PeerRejection {
  /** -1 if the peer did not identify itself as a member. */
  memberIndex: number;
  /** It was the peer that refused. */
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
  readonly #recent: LogThrottle;

  constructor(
    lineOf: (memberIndex: number) => LinkStatusWriter,
    nodeIdOf: (memberIndex: number) => number,
    report: ReportRefusal,
    now: () => number,
  ) {
    this.#lineOf = lineOf;
    this.#nodeIdOf = nodeIdOf;
    this.#report = report;
    this.#recent = new LogThrottle(now);
  }

  add(refusal: PeerRejection): void {
    this.#lineOf(refusal.memberIndex).addRefusal(refusal.reason);
    const { memberIndex, isByPeer, reason, address } = refusal;
    if (!this.#recent.shouldLog(`${memberIndex} ${isByPeer} ${reason} ${address}`)) return;
    this.#report(refusal, messageOf(refusal, this.#nodeIdOf(memberIndex)));
  }
}

function messageOf({ memberIndex, isByPeer, address, reason, detail }: PeerRejection, nodeId: number): string {
  const who = memberIndex < 0 ? 'A stranger' : `Node ${nodeId}`;
  const from = address === '' ? '' : ` at ${address}`;
  const { text } = REASONS[reason];
  const what = detail === '' ? text : `${text} (${detail})`;
  return isByPeer ? `${who}${from} refused this node: ${what}.` : `${who}${from} was refused: ${what}.`;
}
