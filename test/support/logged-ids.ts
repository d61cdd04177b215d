/** Adds and finds the records of a kv machine's log of ids, without a command. */

import { newIdKey } from '../../src/machine/kv/id-log.ts';
import type { KvMachine } from '../../src/machine/kv/machine.ts';
import { LOGGED_ID_AT, LOGGED_TAG_AT } from '../../src/wire/kv/logged-ids.ts';

const key = newIdKey();

function setKey(id: number, tag: string): number {
  key.fill(0, LOGGED_ID_AT / 4, (LOGGED_TAG_AT + tag.length + 4) >> 2);
  key[LOGGED_ID_AT / 4] = id;
  return LOGGED_TAG_AT + Buffer.from(key.buffer).write(tag, LOGGED_TAG_AT);
}

/** The record's value is its id. `tag` is a partition's name in braces, or empty. */
export function addId({ records }: KvMachine, id: number, tag: string, logTimeMs: number, keptMs: number): void {
  const block = records.addId(key, setKey(id, tag), 4, logTimeMs, keptMs);
  records.store.page(block)[records.store.valueAt(block)] = id;
}

export function hasId({ records }: KvMachine, id: number, tag: string, logTimeMs: number): boolean {
  const block = records.findId(key, setKey(id, tag), logTimeMs);
  return block !== 0 && records.store.page(block)[records.store.valueAt(block)] === id;
}
