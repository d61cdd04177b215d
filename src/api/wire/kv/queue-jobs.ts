/** How a job is added to a queue (store/recipes/queue), which clients and machines both do. */
import { json } from '../../codecs/codecs.ts';
import { type Item, item } from './encode.ts';
import { PARKED_DELAYED, SEQUENCE_BYTES } from './layout.ts';
import { parkedKey } from './reserved-keys.ts';

/** The longest name of a queue or of another recipe. */
export const NAME_CHARACTERS_MAX = 200;

/**
 * The first character of a job's key suffix if that suffix is derived from the shard's revision. Suffixes in the older
 * format begin with a timestamp. This letter sorts after all digits, so jobs in the older format run first.
 */
export const LOG_ORDER = 'r';
export const PLACE_TEMPLATE = json.encode(LOG_ORDER + '0'.repeat(SEQUENCE_BYTES));
export const TEMPLATE_DIGITS_AT = `"${LOG_ORDER}`.length;

export interface NewJob {
  id: string;
  payload: Uint8Array;
  delayMs: number;
}

/**
 * Returns the transaction that adds a machine's job, whose id need not be remembered once it is done. `keyOf` returns the
 * stored form of one of the queue's keys.
 */
export function addJob(keyOf: (key: string) => Uint8Array, { id, payload, delayMs }: NewJob): Item[] {
  const wait = keyOf(`wait/${LOG_ORDER}`);
  const waiting = json.encode({ id, isAuto: true, attempt: 0 });
  return [
    item.stamp(keyOf(`id/${id}`), PLACE_TEMPLATE, TEMPLATE_DIGITS_AT),
    item.append(keyOf(`job/${LOG_ORDER}`), payload),
    item.append(delayMs === 0 ? wait : parkedKey(PARKED_DELAYED, wait), waiting, delayMs),
  ];
}
