/** Words the warnings about slow handlers (machine/environment/slow-calls), and limits their rate. */
import { kindsOf } from '../../api/kinds.ts';
import { printable } from '../../base/printable.ts';
import { WARNING_PERIOD_MS, WarningLimit } from '../../base/warning-limit.ts';
import type { NotedHandler, SlowCallReporter } from '../environment/slow-calls.ts';
import { nameOfHandler } from './handler-name.ts';
import type { AnyDefinition } from './machine-definition.ts';

const WARNINGS_MAX = 16;
const REMEDY = "The worker's other calls had to wait, and a longer wait can cause an election. Split the work.";

export class SlowWarnings {
  readonly #limit = new WarningLimit(WARNINGS_MAX, WARNING_PERIOD_MS, true);

  /** Returns undefined if `name` has been reported lately, with a duration of the same order of magnitude. */
  about(name: string, elapsedMs: number, key = ''): string | undefined {
    if (!this.#limit.admits(`${name} ${key === ''} ${Math.floor(Math.log10(elapsedMs))}`)) return undefined;
    const place = key === '' ? '' : ` at the key ${JSON.stringify(key)}`;
    return printable(`${name} held its worker for ${Math.round(elapsedMs)} ms${place}. ${REMEDY}`);
  }
}

/** A raw machine has no handlers to name. */
export function rawMachineReporter(warn: (text: string) => void): SlowCallReporter {
  const warnings = new SlowWarnings();
  return {
    warnOfSlowStep(_handlers, elapsedMs) {
      const text = warnings.about('A call of the machine', elapsedMs);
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
