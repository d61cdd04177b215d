/** The mechanism by which threads sleep on a doorbell and are woken. */

/**
 * Lets threads sleep and wake each other on the words of one shared buffer. It is implemented by `AtomicsWaker` and by
 * the addon. `word` is an index into an Int32Array over the buffer.
 */
export interface Waker {
  /**
   * Blocks for at most `timeoutUs` while the shared 32-bit integer at index `word` equals `expected`. It may return
   * early.
   */
  park(word: number, expected: number, timeoutUs: number): void;
  /** Wakes the threads that are blocked in `park` on the shared integer at index `word`. */
  wake(word: number): void;
}
