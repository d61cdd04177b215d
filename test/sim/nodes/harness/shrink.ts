/** Shrinks a failing story: it leaves out one part after the other, as long as the run still fails in the same way. */
import type { NodesResult } from './simulate.ts';

/** The words of a violation up to its details, without the numbers that differ between runs. */
export function kindOf(violation: string): string {
  const [, text = ''] = violation.split(/ s: (.*)/);
  return text
    .replace(/\d+/g, 'N')
    .replace(/(?<!no progress|logged): .*/, '')
    .slice(0, 100);
}

/** `run` plays the failing seed without the given parts. Returns the smallest failure, and the parts that it lacks. */
export async function shrink(
  failure: NodesResult,
  omitted: readonly string[],
  run: (without: readonly string[]) => Promise<NodesResult>,
): Promise<{ result: NodesResult; without: readonly string[] }> {
  let smallest = { result: failure, without: omitted };
  const tryWithout = async (parts: readonly string[]): Promise<boolean> => {
    const without = [...smallest.without, ...parts];
    const result = await run(without);
    const isSame = result.violation !== '' && kindOf(result.violation) === kindOf(failure.violation);
    if (isSame) smallest = { result, without };
    return isSame;
  };
  await tryWithout(failure.parts.filter((part) => !/^(\d+|machine|standbys)$/.test(part)));
  // Leaving out a part changes the timing, so a part that was needed may no longer be.
  for (let hasShrunk = true; hasShrunk;) {
    hasShrunk = false;
    for (const part of smallest.result.parts) if (await tryWithout([part])) hasShrunk = true;
  }
  return smallest;
}
