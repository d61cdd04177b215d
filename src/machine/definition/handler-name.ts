/** Names a function of a machine for a warning. */
import { kindsOf } from '../../api/kinds.ts';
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

/** Identifies a handler of `definition`, which is `outermost` or one of its kinds. Kinds may use the same names. */
export function sourceOfHandler(outermost: AnyDefinition, definition: AnyDefinition, handler: unknown): string {
  const position = kindsOf(outermost)?.findIndex((kind) => kind.definition === definition) ?? 0;
  return `${position} ${nameOfHandler(definition, handler)}`;
}
