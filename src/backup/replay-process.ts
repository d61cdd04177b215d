/** Shields a command of the CLI from the machine that it replays, as a worker's thread shields a node. */
import { guardThread } from '../replica/worker/machine-thread.ts';

/** Turns the errors of the machine's deferred callbacks into warnings, for the rest of the process. */
export function tolerateCallbacks(): void {
  guardThread((text) => void process.stderr.write(`warning: ${text}\n`));
}
