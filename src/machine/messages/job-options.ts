/** Checks the options of `context.enqueue`, and returns the parts of a job's message that follow its id. */
import { inspect } from 'node:util';
import { JOB_GROUPS_FROM } from '../../base/rules.ts';
import { GROUP_RULE, isGroup } from '../../wire/kv/queue-jobs.ts';

const DELAY_MS_MAX = 2 ** 40;

export function jobOptions(options: unknown, rules: number): [delayMs: number, group?: string] {
  const known = rules >= JOB_GROUPS_FROM ? ['delayMs', 'group'] : ['delayMs'];
  if (typeof options !== 'object' || options === null || Object.keys(options).some((name) => !known.includes(name)))
    throw new TypeError(`Invalid options for enqueue: expected { ${known.join(', ')} }, got ${inspect(options)}.`);
  const { delayMs = 0, group } = options as { delayMs?: number; group?: unknown };
  if (!Number.isInteger(delayMs) || delayMs < 0 || delayMs > DELAY_MS_MAX)
    throw new RangeError(
      `Invalid delayMs: expected a whole number from 0 to ${DELAY_MS_MAX}, got ${inspect(delayMs)}.`,
    );
  if (group === undefined || rules < JOB_GROUPS_FROM) return [delayMs];
  if (isGroup(group)) return [delayMs, group];
  throw new TypeError(`Invalid group: expected ${GROUP_RULE}, got ${inspect(group)}.`);
}
