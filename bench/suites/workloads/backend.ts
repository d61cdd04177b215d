/** The operations of the workloads. Synod and Redis each implement them as an application would, with equal results. */

export interface Records {
  read(key: string): Promise<string | undefined>;
  write(key: string, value: string): Promise<unknown>;
  /** Writes a new record that scans must find. */
  insert(key: string, value: string): Promise<unknown>;
  /** Returns the values of the first `limit` records from the key `from` on. */
  scan(from: string, limit: number): Promise<string[]>;
  /** Atomically replaces a record with `modified(record)`. */
  modify(key: string): Promise<unknown>;
}

export interface Sessions {
  write(key: string, value: string, ttlMs: number): Promise<unknown>;
}

export interface Wallets {
  /** Adds 1 to a balance and returns the sum. If the id is repeated within a day, it only returns the first result. */
  deposit(wallet: string, id: string): Promise<number>;
}

export interface Jobs {
  add(job: number): Promise<unknown>;
}

/** Each method opens one service, which is closed with the rest of the step. */
export interface Backend {
  records(): Promise<Records>;
  sessions(): Promise<Sessions>;
  wallets(): Promise<Wallets>;
  /** Starts a worker that calls `work` for up to `concurrency` jobs at a time, and then deletes each. */
  jobs(work: (job: number) => void, concurrency: number): Promise<Jobs>;
}

/** A record begins with a counter of this many digits. */
export const COUNTER_DIGITS = 10;

/** Returns the record with its counter raised by one. */
export function modified(record: string): string {
  return (
    String(Number(record.slice(0, COUNTER_DIGITS)) + 1).padStart(COUNTER_DIGITS, '0') + record.slice(COUNTER_DIGITS)
  );
}
