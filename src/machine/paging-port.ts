/**
 * What machines see of the pager, which moves records between the memory and the disk (machine/paging). A machine may
 * come from another copy of this package, so it reaches the pager only through its store.
 */

/** Hides a store from other threads while records arrive or leave, which is no change of the state. */
export interface ResidencyWindow {
  /** If it returns true, `resume` must follow. */
  suspend(): boolean;
  resume(): void;
}

/** The call that is running, which may be discarded and repeated if it waits too long for the disk. */
export interface RunningCall {
  /** True once the attempt is to be discarded. Whatever it returns or throws then means nothing. */
  readonly isInterrupted: boolean;
  /** True if an earlier attempt at this call was interrupted. */
  readonly isRepeated: boolean;
  /** Begins work that changes no state. Until `forbid`, a read of the disk may throw. */
  allow(): void;
  forbid(): void;
  /** Runs `read` between `allow` and `forbid`. Returns false if the call has been interrupted. */
  tries(read: () => void): boolean;
  /** Interrupts the call here, and returns true, if its caller can repeat it. */
  pause(): boolean;
  /** The same, but only if the attempt has waited too long. */
  pauseIfOverdue(): boolean;
}

export interface Paging<Store> {
  /** False until the first record has left the memory. */
  readonly hasCold: boolean;
  readonly call: RunningCall;
  /** Lets the records of a store leave the memory, until the store is discarded. */
  adopt(store: Store, window?: ResidencyWindow): void;
}
