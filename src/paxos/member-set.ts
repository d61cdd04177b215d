/**
 * Who the members of a cluster are in one epoch: what a stop-sign names, snapshots repeat, and a node keeps beside its log. Written as JSON.
 *
 *   present ── one further voter is wanted ──▶ it follows as a standby ── it has caught up ──▶ all that are wanted vote, the others are gone
 *
 * A member keeps its place over all epochs: places are the bits of member sets and the ends of links. A new member gets one that is free, so no two
 * epochs that follow one another give a place to two nodes.
 */
import { SynodError } from '../base/errors.ts';
import { MEMBERS_MAX } from '../base/limits.ts';

export interface MemberEntry {
  readonly id: number;
  /** Its index among the members of every group. */
  readonly place: number;
  /** Of the directory that was added; 0 for members of the first epoch, whose directories prove themselves. */
  readonly incarnation: number;
  readonly host: string;
  readonly port: number;
  /** False for a standby: it follows and never counts. */
  readonly isVoter: boolean;
}

export type WantedMember = Omit<MemberEntry, 'place'>;

export interface MemberSet {
  readonly epoch: number;
  /** First slot of the epoch in the group that tells of it; absent in a stop-sign, which stands right before that. */
  readonly since?: number;
  /** In the order of their ids. */
  readonly members: readonly MemberEntry[];
  /** Ids of former members: none of them comes back. */
  readonly removed: readonly number[];
  /** Who shall be a member, and vote, where this set is on the way there. */
  readonly wanted?: readonly Pick<MemberEntry, 'id' | 'isVoter'>[];
}

export const FIRST_EPOCH = 1;

/** The set of the first epoch: places in the order given. */
export function firstMembers(members: readonly { id: number; host: string; port: number }[]): MemberSet {
  const entries = members.map(({ id, host, port }, place) => ({
    id,
    place,
    incarnation: 0,
    host,
    port,
    isVoter: true,
  }));
  return { epoch: FIRST_EPOCH, members: entries, removed: [] };
}

/**
 * The next set on the way from `present` to exactly the wanted members: those that are to vote follow first. Undefined where nothing is left to do.
 * Throws ERR_SYNOD_MEMBERS where there are more than `places` members meanwhile.
 */
export function nextMembers(
  present: MemberSet,
  wanted: readonly WantedMember[],
  places: number,
): MemberSet | undefined {
  const known = new Map(present.members.map((member) => [member.id, member]));
  const free = Array.from({ length: places }, (_, place) => place).filter((place) =>
    present.members.every((member) => member.place !== place),
  );
  const epoch = present.epoch + 1;
  const placed = wanted.map(({ id, host, port, isVoter, incarnation }): MemberEntry => {
    const place = known.get(id)?.place ?? free.shift();
    if (place === undefined) throw tooMany(places);
    return { id, place, incarnation: known.get(id)?.incarnation ?? incarnation, host, port, isVoter };
  });
  const added = placed.filter(({ id }) => !known.has(id)).map((member) => ({ ...member, isVoter: false }));
  if (placed.some(({ id, isVoter }) => isVoter && !known.has(id))) {
    const members = sorted([...present.members, ...added]);
    return { epoch, members, removed: present.removed, wanted: wanted.map(({ id, isVoter }) => ({ id, isVoter })) };
  }
  const members = sorted(placed);
  if (present.wanted === undefined && JSON.stringify(members) === JSON.stringify(present.members)) return undefined;
  const gone = present.members.map(({ id }) => id).filter((id) => members.every((member) => member.id !== id));
  return { epoch, members, removed: [...present.removed, ...gone] };
}

/** The set that ends the way on which `present` is; undefined where it is on none. */
export function goOn(present: MemberSet, places: number): MemberSet | undefined {
  const { wanted, members } = present;
  if (wanted === undefined) return undefined;
  const entries = wanted.flatMap(({ id, isVoter }) => {
    const known = members.find((member) => member.id === id);
    return known === undefined ? [] : [{ ...known, isVoter }];
  });
  return nextMembers(present, entries, places);
}

/**
 * What the groups of a node are to be asked for, so that a change goes on: those that are behind `newest` follow it, and once all have arrived the first one takes the
 * next step. `epochs`: of each group here. Every node says the same, and the leaders act.
 */
export function dueSteps(
  newest: MemberSet,
  epochs: readonly number[],
  places: number,
): { group: number; set: MemberSet }[] {
  const behind = epochs.flatMap((epoch, group) => (epoch < newest.epoch ? [{ group, set: newest }] : []));
  if (behind.length > 0) return behind;
  const next = goOn(newest, places);
  return next === undefined ? [] : [{ group: 0, set: next }];
}

/** What an even number of voters costs; undefined where the number is odd. */
export function evenWarning(voters: number): string | undefined {
  if (voters % 2 === 1) return undefined;
  if (voters === 2)
    return 'Two members vote, and neither can do without the other: add a third, or make one a standby.';
  return `${voters} members vote, and bear no more failures than ${voters - 1}: add one, or make one a standby.`;
}

export function encodeMembers(set: MemberSet): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(set));
}

/** Throws ERR_SYNOD_INVARIANT for bytes that no version of this library writes. */
export function decodeMembers(bytes: Uint8Array): MemberSet {
  let set: unknown;
  try {
    set = JSON.parse(new TextDecoder().decode(bytes));
  } catch {
    // Judged below.
  }
  if (isMemberSet(set)) return set;
  throw new SynodError('ERR_SYNOD_INVARIANT', 'What names the members of an epoch makes no sense: report this.');
}

export function isMemberSet(value: unknown): value is MemberSet {
  const { epoch, members, removed } = (value ?? {}) as Partial<MemberSet>;
  if (!Number.isSafeInteger(epoch) || !Array.isArray(members) || !Array.isArray(removed)) return false;
  const isEntry = (entry: MemberEntry | null): boolean =>
    entry !== null &&
    [entry.id, entry.place, entry.port].every(Number.isSafeInteger) &&
    entry.place >= 0 &&
    entry.place < MEMBERS_MAX &&
    typeof entry.host === 'string';
  return members.length > 0 && members.every(isEntry);
}

function sorted(members: MemberEntry[]): MemberEntry[] {
  return members.sort((a, b) => a.id - b.id);
}

function tooMany(places: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_MEMBERS',
    `A change passes through a set of old and new members together, at most ${places}: make it in several steps.`,
  );
}
