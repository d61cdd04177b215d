/** Helps with long work that is written as a generator, so that its caller can choose whether to pause between steps. */

/** Runs a generator to completion without pausing, and returns its result. */
export function finishSteps<Result>(steps: Iterator<unknown, Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}
