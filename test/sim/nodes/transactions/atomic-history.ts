/**
 * Checks that the transactions and reads of a bank are atomic and strictly serializable. The accounts' journals order the
 * writes, and each reply says how many writes it has seen, so the check needs no search.
 *
 *   journals, replies ─▶ what precedes each call ─▶ no cycle, and nothing precedes a call that ended before it began
 */
import { deepEqual, equal, ok } from 'node:assert';

export const ACCOUNTS = ['ann', 'bob', 'cy', 'dee', 'eve', 'flo'].map((name) => `account:${name}`);
export const OVERDRAFT = 30;

export interface Account {
  balance: number;
  /** The length of the journal. */
  changes: number;
}

export type Leg = readonly [account: string, amount: number];

export interface BankCall {
  readonly number: number;
  /** A read has none. */
  readonly legs: readonly Leg[];
  readonly beganAt: number;
  endedAt: number;
  /** 'none' means that the call has certainly changed nothing. */
  effect: 'applied' | 'none' | 'unknown';
  /** The accounts as the call has found them. */
  seen: (readonly [account: string, found: Account])[];
}

export class AtomicHistory {
  readonly calls: BankCall[] = [];
  #clock = 0;

  /** A stale read may take effect at any earlier time. */
  begin(legs: readonly Leg[], isStale = false): BankCall {
    const beganAt = isStale ? 0 : ++this.#clock;
    const call: BankCall = { number: this.calls.length, legs, beganAt, endedAt: Infinity, effect: 'unknown', seen: [] };
    this.calls.push(call);
    return call;
  }

  end(call: BankCall, effect: 'applied' | 'none', seen: BankCall['seen'] = []): void {
    Object.assign(call, { effect, seen, endedAt: ++this.#clock });
  }

  /** Throws at the first violation. The journals were read at one moment, after all calls that have ended. */
  check(journals: ReadonlyMap<string, readonly number[]>): void {
    this.#checkAtomic(journals);
    const successors = this.calls.map(() => new Set<number>());
    const order = (first: number | undefined, second: number | undefined): void => {
      if (first !== undefined && second !== undefined && first !== second) successors[first].add(second);
    };
    for (const [account, journal] of journals) {
      const balances = this.#balancesOf(account, journal);
      for (const [at, number] of journal.entries()) order(journal[at - 1], number);
      for (const { number, seen, effect } of this.calls) {
        for (const [, { balance, changes }] of seen.filter(([name]) => name === account)) {
          equal(balance, balances[changes], `call ${number} saw a wrong balance of ${account}`);
          if (effect === 'applied') equal(journal[changes], number, `call ${number} got the reply of another`);
          order(journal[changes - 1], number);
          order(number, journal[changes]);
        }
      }
    }
    this.#checkOrder(successors);
  }

  #checkAtomic(journals: ReadonlyMap<string, readonly number[]>): void {
    const booked = this.calls.map((): string[] => []);
    for (const [account, journal] of journals) for (const number of journal) booked[number].push(account);
    for (const { number, legs, effect } of this.calls) {
      const isApplied = effect === 'unknown' ? booked[number].length > 0 : effect === 'applied';
      const expected = isApplied ? legs.map(([account]) => account).sort() : [];
      deepEqual(booked[number].sort(), expected, `call ${number} was booked at [${booked[number]}], not [${expected}]`);
    }
  }

  /** Returns the balance after each number of changes. */
  #balancesOf(account: string, journal: readonly number[]): number[] {
    const amounts = this.calls.map(({ legs }) => legs.flatMap(([name, amount]) => (name === account ? [amount] : [])));
    const balances = [0];
    for (const [at, number] of journal.entries()) balances.push(balances[at] + (amounts[number].shift() as number));
    ok(Math.min(...balances) >= -OVERDRAFT, `${account} was overdrawn`);
    return balances;
  }

  /** Gives each call the earliest moment that its predecessors allow. */
  #checkOrder(successors: readonly ReadonlySet<number>[]): void {
    const earliest = this.calls.map(({ beganAt }) => beganAt);
    const waiting = this.calls.map(() => 0);
    for (const later of successors) for (const number of later) waiting[number] += 1;
    const placed = this.calls.filter(({ number }) => waiting[number] === 0);
    for (const { number, endedAt } of placed) {
      ok(earliest[number] < endedAt, `call ${number} follows a call that began after its end`);
      for (const later of successors[number]) {
        earliest[later] = Math.max(earliest[later], earliest[number]);
        if (--waiting[later] === 0) placed.push(this.calls[later]);
      }
    }
    equal(placed.length, this.calls.length, 'the calls have no serial order');
  }
}
