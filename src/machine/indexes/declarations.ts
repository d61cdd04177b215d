/** Finds the indexes that a machine declares. */
import type { IndexDefinition } from '../../api/typed-kinds.ts';
import { type AnyDefinition, isTable } from '../definition/machine-definition.ts';

/** A definition of an earlier release may have a property of this name, with another shape. */
export function indexesOf({ indexes }: AnyDefinition): [string, IndexDefinition][] {
  return Object.entries(isTable(indexes) ? indexes : {}).filter(([, index]) => typeof index?.of === 'string');
}
