/**
 * The members of a cluster in one epoch. This JSON object is the value of a stop-sign, and is also stored in snapshots
 * and in a node's directory.
 *
 *   current set ── a new voter is requested ──▶ it follows as a standby ── it catches up ──▶ requested set
 *
 * A member keeps its index (`place`) in all epochs, because indexes identify the bits of member masks and the ends of
 * links. A new member gets a free index, so two consecutive epochs never give one index to different nodes.
 */
import { PLEASE_REPORT, SynodError } from '../base/errors.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import { readUtf8 } from '../base/utf8.ts';

export interface MemberEntry {
  readonly id: number;
  /** The member's index, which is the same in every Paxos group and selects its bit in member masks. */
  readonly place: number;
  /**
   * Identifies the data directory that the member had when it was added to the cluster. It is 0 for the members of the
   * first epoch.
   */
  readonly incarnation: number;
  readonly host: string;
  readonly port: number;
  /** False for a standby, which follows the log but counts in no quorum. */
  readonly isVoter: boolean;
}

export type WantedMember = Omit<MemberEntry, 'place'>;

export interface MemberSet {
  readonly epoch: number;
  /**
   * The log slot at which this epoch began, in the Paxos group from which this set was read. It is omitted when the set
   * is the value of a stop-sign, because the new epoch then starts at the next slot.
   */
  readonly since?: number;
  /** Sorted by id. */
  readonly members: readonly MemberEntry[];
  /** The ids of former members. They can never be used again. */
  readonly removed: readonly number[];
  /**
   * The final membership that a multi-step reconfiguration is working toward. Present only if this set is an
   * intermediate step.
   */
  readonly wanted?: readonly Pick<MemberEntry, 'id' | 'isVoter'>[];
}

export const FIRST_EPOCH = 1;

/** Returns the initial member set of a cluster. All members vote, and each one's index is its position in `members`. */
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
 * Returns the next member set on the way from `present` to `wanted`, or undefined if they are equal. New voters first
 * join as standbys (non-voting members). Throws ERR_SYNOD_MEMBERS if the old and new members together number more than
 * `places`.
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
    // The last step takes its addresses from this one, so a new address must be recorded now.
    const kept = present.members.map((member) => {
      const { host, port } = wanted.find(({ id }) => id === member.id) ?? member;
      return { ...member, host, port };
    });
    const members = sorted([...kept, ...added]);
    return { epoch, members, removed: present.removed, wanted: wanted.map(({ id, isVoter }) => ({ id, isVoter })) };
  }
  const members = sorted(placed);
  if (present.wanted === undefined && JSON.stringify(members) === JSON.stringify(present.members)) return undefined;
  const gone = present.members.map(({ id }) => id).filter((id) => members.every((member) => member.id !== id));
  return { epoch, members, removed: [...present.removed, ...gone] };
}

/**
 * Returns the member set that completes the reconfiguration if `present` is an intermediate step. Returns undefined if
 * no reconfiguration is in progress.
 */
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
 * Returns the reconfigurations that are due, given each group's epoch at this node. Groups in an earlier epoch must
 * move to the member set `newest`. Once all groups have reached `newest`, group 0 takes the next step of the change, if
 * there is one. Every node computes this list, but only a group's leader acts on it.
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

/** Returns a warning if the number of voters is even. */
export function evenWarning(voters: number): string | undefined {
  if (voters % 2 === 1) return undefined;
  if (voters === 2)
    return 'With two voters, the failure of either one stops the cluster. Add a third, or make one a standby.';
  return `${voters} voters tolerate no more failures than ${voters - 1}. Add one, or make one a standby.`;
}

export function encodeMembers(set: MemberSet): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(set));
}

/** Throws ERR_SYNOD_INVARIANT if the bytes are not a valid member set. */
export function decodeMembers(bytes: Uint8Array): MemberSet {
  let set: unknown;
  try {
    set = JSON.parse(readUtf8(bytes));
  } catch {
    // Invalid JSON leaves `set` undefined, which fails the `isMemberSet` check and throws there.
  }
  if (isMemberSet(set)) return set;
  throw new SynodError('ERR_SYNOD_INVARIANT', `The stored member list of an epoch is invalid. ${PLEASE_REPORT}`);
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
    `During a change, the old and new members together must not exceed ${places}. Make the change in several ` +
      'steps.',
  );
}
