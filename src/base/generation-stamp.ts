/**
 * Generation stamps detect that a member's disk was rolled back to an older state. A stamp says how often the member
 * has started (`start`), and has a random nonce for that start (`mark`) and a counter that rises while the member runs
 * (`beat`). Peers store the newest stamp that they have seen from each member. If a peer reports a stamp that the
 * member itself does not remember, the member has lost state.
 */
export interface GenerationStamp {
  start: number;
  /**
   * A random nonce that the member picks each time it starts. It is 0 if the stored stamp has none.
   */
  mark: number;
  beat: number;
}

/**
 * Identifies the data directory of an excluded peer. A peer is excluded from the cluster if it stays absent after an
 * operator has run `synod accept` to let a restored member vote without it.
 */
export interface ExcludedMember {
  /** The node id. Incarnations are unique only among the directories of one node. */
  id: number;
  incarnation: number;
}

/**
 * Returns true if a member remembers the generation stamp that a peer last saw from it; false means that the member's
 * disk was rolled back. `starts` lists the member's own stamps, oldest first. A stamp that is older than the whole list
 * counts as remembered.
 */
export function remembers(starts: readonly GenerationStamp[], reported: GenerationStamp): boolean {
  const oldest = starts[0];
  if (reported.start === 0 || oldest === undefined) return true;
  const present = starts[starts.length - 1];
  // If a stored stamp has no nonce (`mark` is 0), only the start counts can be compared.
  if (reported.mark === 0) return reported.start <= present.start;
  if (reported.start < oldest.start) return true;
  return starts.some(
    ({ start, mark, beat }) => start === reported.start && mark === reported.mark && beat >= reported.beat,
  );
}
