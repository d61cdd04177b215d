/** Helpers for the tests of `topKeys`. */

/** Repeats `step` until `work` has settled. */
export async function during<Result>(work: Promise<Result>, step: () => Promise<unknown>): Promise<Result> {
  let isDone = false;
  const result = work.finally(() => {
    isDone = true;
  });
  while (!isDone) await step();
  return result;
}

export const names = (list: { type: string; key: string }[]): string[] => list.map(({ type, key }) => `${type} ${key}`);
