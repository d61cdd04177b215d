/**
 * Verifies exactly-once application. It compares what each replica's machine applied for a client with what that client
 * issued and had acknowledged, and compares the replicas with each other.
 */
import type { IssuedLedger } from '../load/issued-ledger.ts';

/** What a replica's machine reports about one client. */
export interface ClientReport {
  client: number;
  /** The number of commands applied. */
  count: number;
  /** The request number of the last applied command. */
  lastNumber: number;
  /** An order-sensitive digest of all applied commands. */
  digest: number;
}

export interface ReplicaReport {
  shard: number;
  replica: number;
  /**
   * The number of commands, over all clients, whose request number did not directly follow that client's previous one.
   */
  outOfOrder: number;
  clients: readonly ClientReport[];
}

export interface IssuedBy {
  shard: number;
  client: number;
  ledger: IssuedLedger;
}

export interface Verdict {
  /**
   * The number of acknowledged commands that were not applied. For each client, the replica that lacks the most is
   * counted.
   */
  lost: number;
  /** The number of times that a command was applied again after its first application. */
  duplicated: number;
  /** True if all replicas of each shard agree. */
  digestsEqual: boolean;
  /** One sentence per violation. */
  violations: string[];
}

interface Finding {
  lost: number;
  duplicated: number;
  problem: string | undefined;
}

const NOTHING_APPLIED = { count: 0, lastNumber: 0, digest: 0 };

export function verify(issuedBy: readonly IssuedBy[], reports: readonly ReplicaReport[]): Verdict {
  const verdict: Verdict = { lost: 0, duplicated: 0, digestsEqual: true, violations: [] };
  for (const { shard, replica, outOfOrder } of reports) {
    if (outOfOrder > 0)
      verdict.violations.push(`shard ${shard}, replica ${replica}: ${outOfOrder} commands out of order`);
  }
  for (const issued of issuedBy) verifyClient(issued, reports, verdict);
  return verdict;
}

function verifyClient({ shard, client, ledger }: IssuedBy, reports: readonly ReplicaReport[], verdict: Verdict): void {
  const ofShard = reports.filter((report) => report.shard === shard);
  if (ofShard.length === 0) verdict.violations.push(`shard ${shard}: no replica reported`);
  let lost = 0;
  let duplicated = 0;
  let first: ClientReport | undefined;
  for (const { replica, clients } of ofShard) {
    const report = clients.find((candidate) => candidate.client === client) ?? { client, ...NOTHING_APPLIED };
    const finding = judge(ledger, report);
    lost = Math.max(lost, finding.lost);
    duplicated = Math.max(duplicated, finding.duplicated);
    const place = `shard ${shard}, client ${client}, replica ${replica}`;
    if (finding.problem !== undefined) verdict.violations.push(`${place}: ${finding.problem}`);
    first ??= report;
    if (report.count !== first.count || report.digest !== first.digest) {
      verdict.digestsEqual = false;
      verdict.violations.push(`${place}: differs from the first replica (${describe(report)}, not ${describe(first)})`);
    }
  }
  verdict.lost += lost;
  verdict.duplicated += duplicated;
}

/** Compares what one replica applied for a client with that client's record of issued and acknowledged commands. */
export function judge(ledger: IssuedLedger, report: Omit<ClientReport, 'client'>): Finding {
  const { acknowledged, issued } = ledger;
  const { count, lastNumber, digest } = report;
  const lost = Math.max(0, acknowledged - Math.min(count, lastNumber), lastNumber - count);
  const duplicated = Math.max(0, count - Math.min(issued, lastNumber));
  let problem: string | undefined;
  if (duplicated > 0) problem = `${duplicated} commands applied more than once (${describe(report)}, ${issued} issued)`;
  else if (lost > 0) problem = `${lost} commands lost (${describe(report)}, ${acknowledged} acknowledged)`;
  else if (ledger.digestAt(count) !== digest) {
    problem =
      `the applied commands or their order differ from those issued (${describe(report)}, issued digest ` +
      `${ledger.digestAt(count)})`;
  }
  return { lost, duplicated, problem };
}

function describe({ count, lastNumber, digest }: Omit<ClientReport, 'client'>): string {
  return `${count} applied, last number ${lastNumber}, digest ${digest}`;
}
