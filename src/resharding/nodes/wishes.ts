/**
 * Decides when nodes that serve begin the agreement of agreement.ts. Each node with the `reshard` setting publishes a
 * wish in its answers to probes. A wish changes nothing on disk, so a restart with other settings takes it back.
 *
 * R8  A node that serves pauses only if some member needs a change, and every member wishes for the same shard count,
 *     runs the same machine and reports no obstacle. A member that needs no change must also have the same `workers`
 *     setting as those that do, which shows that the deployment has reached it, or else be willing. Each member
 *     must then have finished what it can do while it serves (preparation.ts).
 *
 * The rule only avoids needless pauses. Safety does not depend on it.
 */
import type { ReshardStatus } from '../../api/status/status.ts';
import type { AboutCluster, ReshardWish } from '../../coordinator/membership/description.ts';
import { type Answer, isPursuing } from './agreement.ts';

export interface WishVerdict extends Omit<ReshardStatus, 'isPaused'> {
  /** True if all settings agree, so that at most obstacles remain. */
  isAlike: boolean;
  /** True if no member reports an obstacle either. */
  isClear: boolean;
}

/** A member that has stopped serving for a change has no obstacle to it. One that resumes an attempt has no wish. */
export function wishOf(about: AboutCluster | undefined): ReshardWish | undefined {
  const report = about?.reshard;
  if (about === undefined || report === undefined) return about?.wish;
  const wish = about.wish ?? { shards: report.shards, workers: 'auto', machine: report.machine, needsChange: true };
  return isPursuing(about, wish.shards) ? wish : { ...wish, obstacle: 'the end of an earlier attempt' };
}

/** What a member has pending if its build is ready, but its last check that it keeps up has failed. */
export const CATCHING_UP = 'is catching up';

/** True if a member that serves will not soon follow one that has paused, for example because it must build again. */
export function declines(about: AboutCluster | undefined, shards: number): boolean {
  if (about === undefined) return false;
  const { wish } = about;
  return wish?.shards !== shards || wish.obstacle !== undefined || (wish.pending ?? CATCHING_UP) !== CATCHING_UP;
}

/** Returns the answer of the member whose `clocks` all builds use, or undefined if that is this node, `id`. */
export function clockKeeper(id: number, answers: readonly Answer[]): Answer | undefined {
  return answers.filter((answer) => answer.id < id).sort((a, b) => a.id - b.id)[0];
}

/** Rule R8. `members` includes this node. Returns undefined if no member that answered needs a change. */
export function judgeWishes(members: readonly Answer[]): WishVerdict | undefined {
  const all = members.map(({ id, about }) => ({ id, about, wish: wishOf(about) })).sort((a, b) => a.id - b.id);
  const needs = all.flatMap(({ id, wish }) => (wish?.needsChange === true ? [{ id, ...wish }] : []));
  if (needs.length === 0) return undefined;
  const states = all.flatMap(({ id, about, wish }) => {
    const difference = about === undefined ? 'has not answered yet' : differenceOf(wish, needs);
    const state = difference ?? (wish?.obstacle === undefined ? undefined : `waits for ${wish.obstacle}`);
    return state === undefined ? [] : [{ id, text: `node ${id} ${state}`, differs: difference !== undefined }];
  });
  const isClear = states.length === 0;
  for (const { id, wish } of isClear ? all : [])
    if (wish?.pending !== undefined) states.push({ id, text: `node ${id} ${wish.pending}`, differs: false });
  return {
    isClear,
    wishes: needs.map(({ id, shards, workers }) => ({ node: id, shards, workers })),
    awaited: states.map(({ id }) => id),
    detail: states.map(({ text }) => text).join('; '),
    isAlike: !states.some(({ differs }) => differs),
  };
}

/** Says how a member's settings differ from those of the members that need a change, if they do. */
function differenceOf(wish: ReshardWish | undefined, needs: readonly ReshardWish[]): string | undefined {
  const [{ shards, machine }] = needs;
  if (wish === undefined) return 'runs without the reshard setting';
  if (wish.shards !== shards) return `has shards: ${wish.shards}`;
  if (wish.machine !== machine) return `runs ${wish.machine}, not ${machine}`;
  const agrees = wish.needsChange || wish.isWilling === true || needs.every(({ workers }) => workers === wish.workers);
  return agrees ? undefined : `has workers: ${wish.workers}`;
}
