/** Finds the indexes that a machine declares. */
import { type Kind, kindsOf } from '../../api/kinds.ts';
import type { IndexDefinition } from '../../api/typed-kinds.ts';
import { type AnyDefinition, isTable } from '../definition/machine-definition.ts';

/** The kinds that queries see. A kind in `until` is not among them, so its indexes do not exist. */
export function currentKinds(definition: AnyDefinition): Kind<AnyDefinition>[] {
  return kindsOf(definition)?.filter(({ until }) => until === undefined) ?? [{ prefix: '', since: 0, definition }];
}

/** A definition of an earlier release may have a property of this name, with another shape. */
export function indexesOf({ indexes }: AnyDefinition): [string, IndexDefinition][] {
  return Object.entries(isTable(indexes) ? indexes : {}).filter(([, index]) => typeof index?.of === 'string');
}

export const hasIndexes = (definition: AnyDefinition): boolean =>
  currentKinds(definition).some((kind) => indexesOf(kind.definition).length > 0);
