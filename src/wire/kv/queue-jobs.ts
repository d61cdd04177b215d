/** How a job is added to a queue (store/recipes/queue), which clients and machines both do. */

import { json } from '../../api/codecs/codecs.ts';
import { encodeUtf8 } from '../../base/utf8.ts';
import { type Item, item } from './encode.ts';
import { PARKED_DELAYED, SEQUENCE_BYTES } from './layout.ts';
import { parkedKey } from './reserved-keys.ts';

/** The longest name of a queue or of another recipe. */
export const NAME_CHARACTERS_MAX = 200;

/** The default of `attemptsMax`. A job of a group is repeated beyond it, but its group then counts as stuck. */
export const ATTEMPTS_DEFAULT = 10;

/**
 * The first character of a job's key suffix if that suffix is derived from the shard's revision. Suffixes in the older
 * format begin with a timestamp. This letter sorts after all digits, so jobs in the older format run first.
 */
export const LOG_ORDER = 'r';
export const PLACE_TEMPLATE = json.encode(LOG_ORDER + '0'.repeat(SEQUENCE_BYTES));
export const TEMPLATE_DIGITS_AT = `"${LOG_ORDER}`.length;
const NOTHING = new Uint8Array();

/** With the longest name of a queue, the keys of such a group still fit. */
const GROUP_BYTES_MAX = 256;
export const GROUP_RULE = `a string of 1 to ${GROUP_BYTES_MAX} bytes, without U+0000 or lone surrogates`;

export const isGroup = (group: unknown): group is string =>
  typeof group === 'string' && /^[^\0\p{Surrogate}]+$/u.test(group) && Buffer.byteLength(group) <= GROUP_BYTES_MAX;

/** Returns the stored form of one of a queue's keys. */
type KeyOf = (key: string) => Uint8Array;

/**
 * Returns the operations that put a new job at the end of its group. `waiting` is the value of its `wait/` key, which it
 * gets now only if the group is empty. A delay counts from now, also while the job is blocked.
 */
export function joinGroup(keyOf: KeyOf, group: string, waiting: string, delayMs: number): Item[] {
  const line = keyOf(`line/${group}\0${LOG_ORDER}`);
  return [
    item.guard(item.empty(line, keyOf(`line/${group}\x01`))),
    item.append(keyOf(`wait/${LOG_ORDER}`), encodeUtf8(waiting)),
    item.append(line, NOTHING),
    item.append(keyOf(`group/${LOG_ORDER}`), encodeUtf8(`${group}\0${waiting}`)),
    ...(delayMs === 0 ? [] : [item.append(keyOf(`later/${LOG_ORDER}`), NOTHING, delayMs)]),
  ];
}

export interface NewJob {
  id: string;
  payload: Uint8Array;
  delayMs: number;
  group?: string | undefined;
  /** The value of its `wait/` key, if it has had attempts. */
  waiting?: string | undefined;
}

/** Returns the transaction that adds a machine's job, whose id need not be remembered once it is done. */
export function addJob(keyOf: KeyOf, job: NewJob): Item[] {
  const { id, payload, delayMs, group, waiting = JSON.stringify({ id, isAuto: true, attempt: 0 }) } = job;
  const wait = keyOf(`wait/${LOG_ORDER}`);
  return [
    item.stamp(keyOf(`id/${id}`), PLACE_TEMPLATE, TEMPLATE_DIGITS_AT),
    item.append(keyOf(`job/${LOG_ORDER}`), payload),
    ...(group === undefined
      ? [item.append(delayMs === 0 ? wait : parkedKey(PARKED_DELAYED, wait), encodeUtf8(waiting), delayMs)]
      : joinGroup(keyOf, group, waiting, delayMs)),
  ];
}
