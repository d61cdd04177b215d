/**
 * The three reductions of the search. Each keeps every reachable outcome, which is the role, promise, durable votes,
 * applied values and read index of all members at one moment. The arguments rest on what the core reads, so
 * reductions.long.test.ts compares the outcomes with those of a search without reductions.
 */
export interface Reductions {
  /** Member states that differ only in what is never read again are one state (state-keys.ts). */
  mergesStates: boolean;
  /** Messages, and fields of messages, that can have no effect any more are dropped (obsolete-messages.ts). */
  dropsMessages: boolean;
  /** A step that does nothing but send messages is taken at once (network.ts). */
  answersAtOnce: boolean;
}

export const ALL_REDUCTIONS: Reductions = { mergesStates: true, dropsMessages: true, answersAtOnce: true };
export const NO_REDUCTIONS: Reductions = { mergesStates: false, dropsMessages: false, answersAtOnce: false };

/**
 * What a member can still do within its scope. `promised` never decreases, and no flag ever becomes true again, so
 * whatever is never read from one state on is not read from a later one either.
 */
export interface Prospects {
  role: number;
  /** A ballot below which the member rejects every request from now on, even after a crash. */
  promised: number;
  mayCampaign: boolean;
  mayCrash: boolean;
  /** True if the member is fetching chosen values or can begin to. Only then does it read its peers' watermarks. */
  mayFetch: boolean;
}
