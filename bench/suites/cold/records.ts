/** The records of the suite `cold`. Each is a function of its number, so any process can check any of them. */
import { hash } from 'node:crypto';

export type Kind = 'documents' | 'ledger';

/** About the memory that a record takes without `coldBytesMax`, including its index entries. */
export const RECORD_BYTES: Readonly<Record<Kind, number>> = { documents: 1312, ledger: 1000 };
/** The records of one write. Those of a ledger belong to one tenant. */
export const BATCH = 100;
export const TENANTS = 4;
export const ACCOUNTS_PER_TENANT = 2500;

export interface Transfer {
  id: string;
  debit: number;
  credit: number;
  amount: number;
  memo: string;
}

/** What a system does with the records of one kind. */
export interface Records {
  /** Appends the batch that begins with this number. */
  append(first: number): Promise<unknown>;
  /** True if the record exists and is right. */
  has(number: number): Promise<boolean>;
  count(): Promise<number>;
}

/** The ids are random, which is the worst order for a tree on disk. */
export const idOf = (number: number): string => hash('md5', `${number}`);
export const tenantOf = (number: number): number => Math.floor(number / BATCH) % TENANTS;
export const documentOf = (number: number): string => `${number}`.padEnd(1000, '.');
export const batchFrom = (first: number): number[] => Array.from({ length: BATCH }, (_, n) => first + n);

export function transferOf(number: number): Transfer {
  const id = idOf(number);
  const accountAt = (at: number): number => Number.parseInt(id.slice(at, at + 6), 16) % ACCOUNTS_PER_TENANT;
  return { id, debit: accountAt(8), credit: accountAt(16), amount: number + 1, memo: id.repeat(6) };
}
