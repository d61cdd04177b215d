/** The record of an excluded member that nodes store and exchange after `synod accept` (rule T16). */

/** A member and the incarnation (id) of its data directory. An incarnation of 0 stands for any directory. */
export interface MemberDirectory {
  id: number;
  incarnation: number;
}

/**
 * The record that a member's data directory is excluded from the cluster, in the form that members send to each other.
 */
export interface Exclusion {
  id: number;
  incarnation: number;
  decision: number;
  /** Only a stored exclusion can be lifted, and only one that is not final. */
  isLifted: boolean;
  isFinal?: boolean;
  /** All members that the accepted node knew of. It is omitted if one of them could not pass on exclusions. */
  known?: readonly MemberDirectory[];
}

/**
 * True if `directory`, which has stored the exclusions `stored`, belongs to a history that one of the exclusions in
 * `decided` has abandoned: the accepted node did not know of the directory, and the directory did not join afterwards.
 */
export function isAbandoned(
  directory: MemberDirectory,
  stored: readonly Exclusion[],
  decided: readonly Exclusion[],
): boolean {
  const isListed = ({ known }: Exclusion): boolean =>
    known?.some(({ id, incarnation }) => id === directory.id && [0, directory.incarnation].includes(incarnation)) ??
    true;
  return decided.some(({ decision, isLifted }) => {
    const isSameDecision = (one: Exclusion): boolean => one.decision === decision;
    return !isLifted && !stored.some(isSameDecision) && !decided.filter(isSameDecision).some(isListed);
  });
}
