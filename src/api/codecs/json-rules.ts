/**
 * Tells the codecs of this thread whether a command from before EXACT_JSON_FROM is being applied. They then accept the
 * values, and throw the texts, of the earlier level. A handler can call the exported codecs itself, so no argument
 * could carry this. It is stored under a global symbol, because the engine and the machine may use different copies of
 * this package.
 */
import { EXACT_JSON_FROM, TEMPORAL_VALUES_FROM } from '../../base/rules.ts';

const JSON_RULES = Symbol.for('synod.jsonRules');
const TEMPORAL_RULES = Symbol.for('synod.temporalRules');
const globals = globalThis as typeof globalThis & { [key: symbol]: { areOld: boolean } | undefined };

// Jest disables the properties of a test's globals when its file ends, unless they are sealed.
globals[JSON_RULES] ??= Object.seal({ areOld: false });
globals[TEMPORAL_RULES] ??= Object.seal({ areOld: false });
export const jsonRules = globals[JSON_RULES];
/** The same for TEMPORAL_VALUES_FROM. Machines of another release share both objects, which cannot gain fields. */
export const temporalRules = globals[TEMPORAL_RULES];

/** Selects the rules of a logged command. Pass the result to `leaveJsonRules` before any other code can run. */
export function enterJsonRules(rules: number): number {
  const before = (jsonRules.areOld ? 1 : 0) | (temporalRules.areOld ? 2 : 0);
  jsonRules.areOld = rules < EXACT_JSON_FROM;
  temporalRules.areOld = rules < TEMPORAL_VALUES_FROM;
  return before;
}

export function leaveJsonRules(before: number): void {
  jsonRules.areOld = (before & 1) !== 0;
  temporalRules.areOld = (before & 2) !== 0;
}
