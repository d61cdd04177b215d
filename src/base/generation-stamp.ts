/**
 * A member's stamp: start, random mark of that start, and beat, which counts up while it works. Its peers keep the newest one that they saw. A member that
 * is told of a stamp of its own and does not know it has forgotten: its disk went back.
 */
export interface GenerationStamp {
  start: number;
  /** 0 = not known: the member was of the first release. */
  mark: number;
  beat: number;
}

/** The directory of a peer that an accepted member went on without. */
export interface ExcludedMember {
  incarnation: number;
  /** The accepted member is known to have forgotten answers. Otherwise only a stamp that the peer tells can show it. */
  hasForgotten: boolean;
}

/** Does a member know a stamp that others saw of it? `starts`: its own ones, oldest first, the present one last. What lies before them counts as known. */
export function remembers(starts: readonly GenerationStamp[], told: GenerationStamp): boolean {
  const oldest = starts[0];
  if (told.start === 0 || oldest === undefined) return true;
  const present = starts[starts.length - 1];
  // Who showed it no mark may have shown it this very start.
  if (told.mark === 0) return told.start <= present.start;
  if (told.start < oldest.start) return true;
  return starts.some(({ start, mark, beat }) => start === told.start && mark === told.mark && beat >= told.beat);
}
