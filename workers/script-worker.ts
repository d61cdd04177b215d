/** The entry point of the thread on which a node runs the scripts of Redis clients. The piscina thread pool calls it. */
import { Executor } from '../src/server/resp/scripts/executor.ts';
import type { Bundle, Outcome } from '../src/server/resp/scripts/protocol.ts';

// The Lua runtime prints a line when a script exhausts its memory. That is reported to the script's caller instead.
console.error = (): void => {};

const executor = new Executor();

export function runBundle(bundle: Bundle): Promise<Outcome[]> {
  return executor.run(bundle);
}
