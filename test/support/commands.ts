/** Commands of fast-check's model-based tests as plain functions. */
import * as fc from 'fast-check';

/** Creates a command that prints as `label` and runs only if `check` allows it. */
export function command<Model extends object, Real>(
  label: string,
  run: (model: Model, real: Real) => void,
  check: (model: Readonly<Model>) => boolean = () => true,
): fc.Command<Model, Real> {
  return { check, run, toString: () => label };
}

/** Runs generated lists of commands, each on a fresh model and a fresh implementation. */
export async function followsModel<Model extends object, Real>(
  commands: fc.Arbitrary<fc.Command<Model, Real>>[],
  make: () => { model: Model; real: Real },
  numRuns = 300,
): Promise<void> {
  await fc.assert(
    fc.property(fc.commands(commands, { maxCommands: 60, size: 'max' }), (list) => fc.modelRun(make, list)),
    { numRuns },
  );
}
