/** Runs the generator that a `restore` returned to completion. */
export function runSteps(steps: void | Iterable<unknown>): void {
  if (steps !== undefined) for (const _step of steps);
}
