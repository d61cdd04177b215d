/** Finds the indexes that a machine declares. */
import { type Kind, kindsOf } from '../../api/kinds.ts';
import type { IndexDefinition } from '../../api/typed-kinds.ts';
import type { AnyDefinition } from '../definition/machine-definition.ts';

/** The kinds that queries see. A kind in `until` is not among them, so its indexes do not exist. */
export function currentKinds(definition: AnyDefinition): Kind<AnyDefinition>[] {
  return kindsOf(definition)?.filter(({ until }) => until === undefined) ?? [{ prefix: '', since: 0, definition }];
}

export function indexesOf({ indexes }: AnyDefinition): [string, IndexDefinition][] {
  return Object.entries(indexes ?? {});
}

export const hasIndexes = (definition: AnyDefinition): boolean =>
  currentKinds(definition).some((kind) => indexesOf(kind.definition).length > 0);
