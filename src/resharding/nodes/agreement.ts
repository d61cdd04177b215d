/**
 * The rules by which nodes agree on a change of the shard count. It is a two-phase commit without a coordinator: each
 * member publishes a report in its answers to probes, and takes a step once every member has taken the previous one.
 *
 *   asking ─▶ captured ─▶ built ─▶ prepared ─▶ committed
 *      ▲─────────┴──────────┘         └─▶ withdrawn ─▶ the old count
 *
 * Only `prepared` and `committed` survive a restart (storage/datadir/node-generation.ts).
 *
 * R1  Nothing is captured until every member, standbys included, asks for the same count and runs the same machine.
 *     A member that asks has no callers: it has not opened yet, or has taken their lanes away (rule R8 in wishes.ts).
 * R2  A member captures snapshots only after a linearizable read that follows R1, so they hold every acknowledged
 *     command. A change of members and a version switch must have ended.
 * R3  An attempt is named after the members' nonces and the slots of the snapshots, and its name becomes the new cluster
 *     id. A member draws a new nonce whenever it reopens the old shards, so it never returns to an attempt that it left.
 * R4  A member prepares only when all have durable builds of the attempt with equal checksums.
 * R5  A prepared member commits when all have prepared, or when one has committed.
 * R6  A prepared member withdraws if another has left the attempt, or if its own request was removed. It then commits
 *     only after another member has. It returns to the old count when every member has withdrawn or left, because
 *     the one that does not answer may have committed.
 * R7  A member that meets a later generation without having prepared it holds an old copy, and must not serve.
 */
import { createHash } from 'node:crypto';
import type { Slot } from '../../base/types.ts';
import { type AboutCluster, type ReshardReport, succeeds } from '../../coordinator/membership/description.ts';

/** A member's answer to a probe. `about` is undefined if it did not answer as a member of this or a later generation. */
export interface Answer {
  id: number;
  about: AboutCluster | undefined;
}

/** `outcome` is undefined while the members in `awaited` have yet to answer or to take their step. */
export interface Verdict<Outcome> {
  outcome?: Outcome;
  awaited: readonly number[];
}

const STEPS: readonly ReshardReport['step'][] = ['asking', 'captured', 'built', 'prepared', 'committed'];

export const idsOf = (answers: readonly Answer[]): number[] => answers.map(({ id }) => id);

/** Rule R1. */
export function asksAlike(about: AboutCluster | undefined, own: ReshardReport): boolean {
  const report = about?.reshard;
  return report?.shards === own.shards && report.machine === own.machine && report.refusal === undefined;
}

/** True if the member will wait for the others to ask for `shards`, now or once its present attempt has failed. */
export function isPursuing({ reshard }: AboutCluster, shards: number): boolean {
  return reshard?.shards === shards && reshard.step !== 'withdrawn' && reshard.step !== 'committed';
}

/** Rule R3. `nonces` has an entry for every member. The result is a valid cluster id. */
export function attemptName(clusterId: number, nonces: string, cut: readonly Slot[]): number {
  const digest = createHash('sha256').update(`${clusterId} ${nonces} ${cut}`).digest();
  return Number(digest.readBigUInt64LE() >> 11n) || 1;
}

export function noncesOf(id: number, own: ReshardReport, answers: readonly Answer[]): string {
  const entries = [`${id}:${own.nonce}`, ...answers.map((one) => `${one.id}:${one.about?.reshard?.nonce}`)];
  return entries.sort().join();
}

export function hasLeft({ about }: Answer, { attempt }: ReshardReport): boolean {
  return about !== undefined && (about.reshard?.attempt !== attempt || about.reshard?.step === 'withdrawn');
}

/** Returns the members that have not reported the step of `own`, or a later one, in its attempt. */
export function laggards(own: ReshardReport, answers: readonly Answer[]): number[] {
  const isLevel = ({ about }: Answer): boolean =>
    about?.reshard?.attempt === own.attempt &&
    STEPS.indexOf(about?.reshard?.step ?? 'asking') >= STEPS.indexOf(own.step);
  return idsOf(answers.filter((answer) => !isLevel(answer)));
}

/** Rule R4, for a member that has built. */
export function judgeBuilds(own: ReshardReport, answers: readonly Answer[]): Verdict<'prepare' | 'retry' | 'differ'> {
  if (answers.some((answer) => hasLeft(answer, own))) return { outcome: 'retry', awaited: [] };
  const awaited = laggards(own, answers);
  if (awaited.length > 0) return { awaited };
  const isSame = ({ about }: Answer): boolean => about?.reshard?.checksum === own.checksum;
  return { outcome: answers.every(isSame) ? 'prepare' : 'differ', awaited };
}

/** Rules R5 and R6, for a member that has prepared and may have withdrawn. */
export function judgePrepared(
  own: ReshardReport,
  answers: readonly Answer[],
): Verdict<'commit' | 'withdraw' | 'abandon'> {
  const attempt = own.attempt as number;
  const hasCommitted = ({ about }: Answer): boolean =>
    about?.clusterId === attempt ||
    succeeds(about, attempt) ||
    (about?.reshard?.attempt === attempt && about.reshard.step === 'committed');
  if (answers.some(hasCommitted)) return { outcome: 'commit', awaited: [] };
  const staying = idsOf(answers.filter((answer) => !hasLeft(answer, own)));
  if (own.step === 'withdrawn')
    return staying.length === 0 ? { outcome: 'abandon', awaited: [] } : { awaited: staying };
  if (staying.length < answers.length) return { outcome: 'withdraw', awaited: [] };
  const awaited = laggards(own, answers);
  return awaited.length === 0 ? { outcome: 'commit', awaited } : { awaited };
}
