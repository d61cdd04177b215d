/**
 * What an applier is doing with its state. Only a complete state may be observed (`Applier.isObservable`).
 *
 *              ┌─ the time slice ends ─▶ paused ──── the slot's last record ─┐
 *   complete ──┼─ a switch record ─────▶ migrating ─ the last step ──────────┼─▶ complete
 *   any phase ─┴─ a snapshot ──────────▶ restoring ─ the last chunk ─────────┘
 */
export type ApplyPhase =
  /** The state is the result of whole slots. */
  | 'complete'
  /** A slot waits for the next time slice. The machine and the sessions hold a part of it, but the digest does not. */
  | 'paused'
  /** A version switch has converted a part of the machine's state. The sessions and their replies are intact. */
  | 'migrating'
  /** A snapshot has replaced a part of the state. After a failed restore, this lasts until another one completes. */
  | 'restoring';
