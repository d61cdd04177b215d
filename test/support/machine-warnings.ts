/** Collects the warnings that machines on this thread would log in a worker. */
import { BorrowedSources } from '../../src/machine/environment/determinism.ts';

/** Returns the result of `create`, and the list to which the machines that it has created add their warnings. */
export function withWarnings<Result>(create: () => Result): [result: Result, warnings: string[]] {
  const warnings: string[] = [];
  return [new BorrowedSources(undefined, (text) => void warnings.push(text)).lendTo(create), warnings];
}
