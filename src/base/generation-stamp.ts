/**
 * Generation stamps detect a disk that was rolled back. A stamp holds the number of the member's start, a random nonce
 * for that start (`mark`) and a counter that rises while the member runs (`beat`). Peers store the newest stamp that
 * they have seen. If a peer reports a stamp that its owner does not know, the owner has lost state.
 */
export interface GenerationStamp {
  start: number;
  /** The random nonce of this start, or 0 if the member ran Synod's first release, which had no nonces. */
  mark: number;
  beat: number;
}

/** A peer's data directory that was excluded from the cluster because the peer was absent after `synod accept`. */
export interface ExcludedMember {
  incarnation: number;
  /**
   * True if the member on which `synod accept` was run is known to have lost responses that it had sent. If false, such
   * a loss can be detected only from a generation stamp that the excluded peer reports.
   */
  hasForgotten: boolean;
}

/**
 * Returns true if a member's own history includes the stamp that a peer reports for it. `starts` lists the member's
 * stamps, oldest first. Stamps older than that list count as known.
 */
export function remembers(starts: readonly GenerationStamp[], reported: GenerationStamp): boolean {
  const oldest = starts[0];
  if (reported.start === 0 || oldest === undefined) return true;
  const present = starts[starts.length - 1];
  // Without a nonce, only the start numbers can be compared.
  if (reported.mark === 0) return reported.start <= present.start;
  if (reported.start < oldest.start) return true;
  return starts.some(
    ({ start, mark, beat }) => start === reported.start && mark === reported.mark && beat >= reported.beat,
  );
}
