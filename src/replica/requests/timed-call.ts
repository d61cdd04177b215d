/**
 * Times one call of a lane after another, from the iteration in which the worker takes it until it is applied or answered.
 * Fractions and large numbers are passed in arrays, because V8 would box them as arguments.
 * @hot
 */

// Indexes into `#values`.
const END = 0;
/** The clock and the worker's machine time when the call was taken, and at the last `advance`. */
const TAKEN_AT = 1;
const TAKEN_MACHINE_MS = 2;
const NOW = 3;
const MACHINE_MS = 4;
const LONGEST_STEP_MS = 5;
const FIELDS = 6;

export class TimedCall {
  /** The calls and bytes that were in flight once the call was taken. */
  calls = 0;
  bytes = 0;
  isRunning = false;
  /** True if the machine has run between the last two calls of `advance`. */
  hasMachineRun = false;
  readonly #values = new Float64Array(FIELDS);

  /** Times the call before the number `takenEnd[0]`, which was taken just after the last `advance`. */
  start(takenEnd: Float64Array, calls: number, bytes: number): void {
    const values = this.#values;
    values[END] = takenEnd[0];
    values[TAKEN_AT] = values[NOW];
    values[TAKEN_MACHINE_MS] = values[MACHINE_MS];
    values[LONGEST_STEP_MS] = 0;
    this.calls = calls;
    this.bytes = bytes;
    this.isRunning = true;
  }

  /** Reads the clocks. It must be called in each iteration in which the lane may take calls. */
  advance(clockMs: Float64Array, machineMs: Float64Array | undefined): void {
    const values = this.#values;
    values[NOW] = clockMs[0];
    if (machineMs === undefined) return;
    this.hasMachineRun = machineMs[0] > values[MACHINE_MS];
    values[LONGEST_STEP_MS] = Math.max(values[LONGEST_STEP_MS], machineMs[0] - values[MACHINE_MS]);
    values[MACHINE_MS] = machineMs[0];
  }

  /** True if a call is being timed, and its number is below `end[0]`. */
  isBefore(end: Float64Array): boolean {
    return this.isRunning && this.#values[END] <= end[0];
  }

  get elapsedMs(): number {
    return this.#values[NOW] - this.#values[TAKEN_AT];
  }

  /** The longest time for which the machine has run in one iteration since the call was taken. */
  get longestStepMs(): number {
    return this.#values[LONGEST_STEP_MS];
  }

  /** True if the machine has run for most of the time since the call was taken. */
  get isMachineBusy(): boolean {
    return 2 * (this.#values[MACHINE_MS] - this.#values[TAKEN_MACHINE_MS]) > this.elapsedMs;
  }
}
