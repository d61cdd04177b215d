/**
 * The keys, commands and queries of the partitioned ledger's tenants. Each tenant has items, and a journal that names
 * every event of its partition in order:
 *
 *   7:x     command 7 at item:x       7:x!   its timer         7:x<2   its message, from the third partition
 *   v3      version 3 is active       7:x>   its message has returned
 */

/** Some names are prefixes of others, and two differ only in their Unicode normalization. The ledger also uses `a`. */
export const PARTITIONS = ['a', 'ab', '\u00e9', 'e\u0301', '日', '日😀'];
export const ITEMS = ['item:x', 'item:xy', 'item:ü'];
/** An item refuses a command that would take its count below this. */
export const COUNT_MIN = -4;

export const wholeKey = (partition: string, key: string): string => `{${partition}}${key}`;
export const eventOf = (number: number, item: string): string => `${number}:${item.slice('item:'.length)}`;

/** An item with a count of 0 is deleted. `note` has the key that its last change has seen as its cause. */
export interface Item {
  count: number;
  note: string;
}

/** Only the first command of a transaction has a number. */
export type Order = { number?: number; amount: number } & (
  | { type: 'add' }
  | { type: 'move'; to: string }
  | { type: 'later'; to: string; ms: number }
  | { type: 'ship'; to: string; isRefused: boolean }
);

export interface Journal {
  events: string;
  version: number;
}

/** The reply to a command. A refusal has the journal as its data. */
export interface Receipt {
  journal?: Journal | undefined;
  count: number;
}

export interface Page {
  from: number;
  offset: number;
  reverse: boolean;
}

/** An item's own query, a `read` of it, or a page of the index. The handle's index is no query. */
export type Question = { own: string } | { read: string } | { page: Page } | { handle: Page };

/** Returns the entry of `readAtomic` that asks a question. */
export const entryOf = (partition: string, question: Question): [string, unknown] => [
  wholeKey(partition, 'own' in question ? question.own : 'report'),
  question,
];
