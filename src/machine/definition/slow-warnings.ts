/** Words the warnings about slow handlers (machine/environment/slow-calls), and limits their rate. */
import { kindsOf } from '../../api/kinds.ts';
import { printable } from '../../base/printable.ts';
import { WARNING_PERIOD_MS, WarningLimit } from '../../base/warning-limit.ts';
import type { NotedHandler, SlowCallReporter } from '../environment/slow-calls.ts';
import { nameOfHandler } from './handler-name.ts';
import type { AnyDefinition } from './machine-definition.ts';

const WARNINGS_MAX = 16;
const EFFECT = "The worker's other calls had to wait, and a longer wait can cause an election.";
const STALL_CAUSES = 'Either the host is short of CPU, or the call waits synchronously, as for a file or a process.';

export class SlowWarnings {
  readonly #limit = new WarningLimit(WARNINGS_MAX, WARNING_PERIOD_MS, true);

  /**
   * Returns undefined if `name` has been reported lately, with a duration of the same order of magnitude. `cpuMs` is given
   * for a step that has mostly stood still.
   */
  about(name: string, elapsedMs: number, key = '', cpuMs?: number): string | undefined {
    const hasComputed = cpuMs === undefined;
    if (!this.#limit.admits(`${name} ${key === ''} ${hasComputed} ${Math.floor(Math.log10(elapsedMs))}`))
      return undefined;
    const timeAndPlace = `${Math.round(elapsedMs)} ms${key === '' ? '' : ` at the key ${JSON.stringify(key)}`}`;
    return printable(
      hasComputed
        ? `${name} held its worker for ${timeAndPlace}. ${EFFECT} Split the work.`
        : `${name} took ${timeAndPlace}, but computed for only about ${Math.round(cpuMs)} ms. ${STALL_CAUSES} ${EFFECT}`,
    );
  }
}

/** A raw machine has no handlers to name. */
export function rawMachineReporter(warn: (text: string) => void): SlowCallReporter {
  const warnings = new SlowWarnings();
  return {
    warnOfSlowStep(_handlers, elapsedMs, cpuMs) {
      const text = warnings.about('A call of the machine', elapsedMs, '', cpuMs);
      if (text !== undefined) warn(text);
    },
  };
}

/** Names the handlers of one step of the machine `outermost`. */
export function nameOfStep(outermost: AnyDefinition, handlers: readonly NotedHandler[]): string {
  const nameOf = ({ definition, handler }: NotedHandler): string => {
    const kind = kindsOf(outermost)?.find((each) => each.definition === definition);
    const name = nameOfHandler(definition as AnyDefinition, handler);
    return kind === undefined ? name : `${name} of the kind ${JSON.stringify(kind.prefix)}`;
  };
  const names = [...new Set(handlers.map(nameOf))].sort();
  return `${names.length === 1 ? 'the handler' : 'one of the handlers'} ${names.join(', ')}`;
}
