/** Names a function of a machine for a warning. */
import { type AnyDefinition, isTable } from './machine-definition.ts';

const OPTIONS = ['apply', 'onMessage', 'query', 'onTimer', 'onReturn'] as const;

/** Returns a name such as `query` or `apply.pay`. It comes from the definition, and so never contains users' text. */
export function nameOfHandler(definition: AnyDefinition, handler: unknown): string {
  for (const option of OPTIONS) {
    const given: unknown = definition[option];
    if (given === handler) return option;
    const entry = isTable(given) ? Object.entries(given as object).find(([, each]) => each === handler) : undefined;
    if (entry !== undefined) return `${option}.${entry[0]}`;
  }
  return '(unknown)';
}
