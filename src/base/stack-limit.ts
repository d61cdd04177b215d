/** Turns the recording of stacks off and on. Recording one costs several times as much as a small command. */

/** Sets the number of frames that new errors record, and returns the previous number. */
export function setStackLimit(frames: number): number {
  const before = Error.stackTraceLimit;
  try {
    Error.stackTraceLimit = frames;
  } catch {
    // reason: `Error` is frozen, as under --frozen-intrinsics, so errors keep recording their stacks.
  }
  return before;
}
