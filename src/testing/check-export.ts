/** Checks that a machine's `exportByKey` and `importByKey` carry its whole state, as resharding relies on. */
import { inspect } from 'node:util';
import type { MachineDefinition } from '../machine/define-machine.ts';
import { isDeepEqual } from '../platform/realm.ts';

type Definition = MachineDefinition<unknown, unknown, unknown, unknown>;

const show = (state: unknown): string => inspect(state, { depth: 4, breakLength: Number.POSITIVE_INFINITY });

/**
 * Exports `state` with `exportByKey`, imports the entries into a fresh state with `importByKey`, and throws if the two
 * states differ. A machine that has neither method passes.
 */
export function checkExport(definition: Definition, state: unknown, options?: unknown): void {
  if (definition.exportByKey === undefined && definition.importByKey === undefined) return;
  if (definition.exportByKey === undefined || definition.importByKey === undefined)
    throw new Error('the machine has only one of exportByKey and importByKey, but resharding needs both');
  const context = { version: definition.version ?? 0, options };
  const rebuilt = definition.init(context);
  for (const [key, value] of [...definition.exportByKey(state, context)]) {
    if (typeof key !== 'string' || key === '')
      throw new Error(`exportByKey must yield routing keys, but it yielded ${inspect(key)}`);
    definition.importByKey(rebuilt, key, value, { ...context, shiftMs: 0 });
  }
  if (isDeepEqual(rebuilt, state)) return;
  throw new Error(`exportByKey and importByKey turn the state ${show(state)} into ${show(rebuilt)}`);
}
