/** The callers of a bank. They use every node, and record what they are told. */
import { ok } from 'node:assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import type { Prng } from '../../../../src/base/prng.ts';
import { type Host, Killed } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import type { Booking } from './atomic-account.ts';
import { ACCOUNTS, type Account, AtomicHistory, type BankCall, type Leg, OVERDRAFT } from './atomic-history.ts';

const TELLERS = 6;
const THINK_MS = 300;
const TIMEOUT_MS = 1500;
/** These errors promise that the attempt had no effect. */
const NOT_APPLIED = /^ERR_SYNOD_(TIMEOUT|NO_LEADER|UPGRADING|CLOSED)$/;

export interface Bank {
  propose<Reply>(key: string, command: unknown, options: object): Promise<Reply>;
  proposeAtomic<Reply>(entries: (readonly [string, unknown])[], options: object): Promise<Reply[]>;
  read<Answer>(key: string, query: unknown, options: object): Promise<Answer>;
  readAtomic<Answer>(entries: (readonly [string, string])[], options: object): Promise<Answer[]>;
}

export type Entry = readonly [account: string, booking: Booking];

/** How the tellers use a machine. */
export interface Procedures {
  /** The share of the transfers that have only one leg, and so change the total. */
  depositShare: number;
  /**
   * Returns a function that sends the same transfer each time. It resolves with the account that each leg has found. A
   * refusal has the leg in `entry`, and its account in `machineData`.
   */
  prepare(entries: Entry[], prng: Prng): (bank: Bank, options: object) => Promise<Account[]>;
  /** Reads all accounts at one moment. */
  audit(bank: Bank, options: object): Promise<Account[]>;
}

/** For atomic-machine.ts. */
const TRANSACTIONS: Procedures = {
  depositShare: 0.2,
  prepare: (entries) => async (bank, options) =>
    entries.length === 1 ? [await bank.propose<Account>(...entries[0], options)] : bank.proposeAtomic(entries, options),
  audit: (bank, options) =>
    bank.readAtomic(
      ACCOUNTS.map((key) => [key, 'account']),
      options,
    ),
};

export class Tellers {
  readonly #history = new AtomicHistory();
  readonly #operator: Operator;
  readonly #procedures: Procedures;
  #running: Promise<void>[] = [];
  #isOpen = false;

  constructor(operator: Operator, procedures = TRANSACTIONS) {
    this.#operator = operator;
    this.#procedures = procedures;
    this.resume();
  }

  resume(): void {
    if (this.#isOpen) return;
    this.#isOpen = true;
    this.#running = Array.from({ length: TELLERS }, () => this.#serve());
  }

  /** Resolves when each teller has finished its call. */
  async pause(): Promise<void> {
    this.#isOpen = false;
    await Promise.all(this.#running);
  }

  /** Returns the number of changes of each account that the acknowledged transfers prove. */
  acknowledged(): number[] {
    const changes = ACCOUNTS.map(() => 0);
    for (const { effect, seen } of this.#history.calls)
      for (const [account, found] of effect === 'applied' ? seen : []) {
        const at = ACCOUNTS.indexOf(account);
        changes[at] = Math.max(changes[at], found.changes + 1);
      }
    return changes;
  }

  /** Adds a view of all accounts to the history, as a stale read. */
  witness(accounts: readonly Account[]): void {
    this.#recordRead(this.#history.begin([], true), accounts);
  }

  async #serve(): Promise<void> {
    for (; this.#isOpen; await this.#operator.idle(THINK_MS))
      await (this.#operator.prng.chance(0.3) ? this.#audit() : this.transfer(1));
  }

  /** Makes one attempt at a running node, and returns its error if it fails. */
  async #attempt<Result>(call: (bank: Bank) => Promise<Result>): Promise<Result | SynodError | Killed> {
    const { prng, voters, around } = this.#operator;
    for (; ; await around.world.sleep(50)) {
      const host = prng.pick(voters);
      const bank = host.node as unknown as Bank | undefined;
      if (bank !== undefined) return host.execute(() => call(bank)).catch((error: SynodError) => error);
    }
  }

  /** Returns one leg for a plain command, or up to four that add up to 0. An account may occur twice. */
  #drawLegs(): Leg[] {
    const { prng } = this.#operator;
    const legs = Array.from({ length: prng.range(1, 4) }, (): Leg => [prng.pick(ACCOUNTS), prng.range(-20, 21)]);
    if (prng.chance(this.#procedures.depositShare)) return legs.slice(0, 1);
    return [...legs, [prng.pick(ACCOUNTS), legs.reduce((rest, [, amount]) => rest - amount, 0)]];
  }

  /** Each leg costs `ms`. A call with an id is repeated while its outcome is unknown, and sometimes after a success. */
  async transfer(ms: number): Promise<void> {
    const operator = this.#operator;
    const call = this.#history.begin(this.#drawLegs());
    const entries = call.legs.map(([key, amount]) => [key, { call: call.number, amount, ms }] as const);
    const hasId = operator.prng.chance(0.6);
    const options = { timeout: TIMEOUT_MS, ...(hasId && { id: `${call.number}` }) };
    const send = this.#procedures.prepare(entries, operator.prng);
    for (let isFirst = true; isFirst || (hasId && call.effect === 'unknown'); isFirst = false) {
      const outcome = await this.#attempt((bank) => send(bank, options));
      if (hasId && Array.isArray(outcome) && operator.prng.chance(0.1)) operator.tally('repeated');
      else operator.tally(this.#record(call, outcome, isFirst));
      await operator.idle(20);
    }
  }

  /** Returns the kind of the outcome. */
  #record(call: BankCall, outcome: Account[] | Error, isFirst: boolean): string {
    if (Array.isArray(outcome)) {
      this.#history.end(
        call,
        'applied',
        call.legs.map(([account], at) => [account, outcome[at]]),
      );
      return 'applied';
    }
    const { code, message, machineCode, machineData, entry = 0 } = outcome as SynodError;
    if (outcome instanceof Killed || code === 'ERR_SYNOD_OUTCOME_UNKNOWN') return 'unknown';
    if (machineCode === 'FUNDS') {
      this.#recordRefusal(call, entry, machineData as Account);
      return entry > 0 ? 'refused at a later entry' : 'refused';
    }
    if (!NOT_APPLIED.test(code)) throw outcome;
    if (isFirst) this.#history.end(call, 'none');
    return /overload/.test(message) ? 'shed' : 'not applied';
  }

  #recordRefusal(call: BankCall, entry: number, { balance, changes }: Account): void {
    const [account, amount] = call.legs[entry];
    ok(balance + amount < -OVERDRAFT, `call ${call.number} names an entry that had funds`);
    // The entry has also seen the earlier legs of its own call.
    const own = call.legs.slice(0, entry).filter(([name]) => name === account);
    const before = { balance: own.reduce((rest, [, one]) => rest - one, balance), changes: changes - own.length };
    this.#history.end(call, 'none', [[account, before]]);
  }

  async #audit(): Promise<void> {
    const consistency = this.#operator.prng.pick(['linearizable', 'lease', 'session', 'stale']);
    // Tellers share the nodes' handles, so the history has no sessions.
    const call = this.#history.begin([], consistency === 'stale' || consistency === 'session');
    const outcome = await this.#attempt((bank) => this.#procedures.audit(bank, { consistency, timeout: TIMEOUT_MS }));
    if (!Array.isArray(outcome)) return void this.#record(call, outcome, true);
    this.#recordRead(call, outcome);
    this.#operator.tally(`${consistency} read`);
  }

  #recordRead(call: BankCall, accounts: readonly Account[]): void {
    this.#history.end(
      call,
      'none',
      ACCOUNTS.map((account, at) => [account, accounts[at]]),
    );
  }

  /** Ends the calls, and checks their history against the journals of each host. */
  async close(hosts: readonly Host[]): Promise<void> {
    await this.pause();
    const queries = ACCOUNTS.map((key) => [key, 'journal'] as const);
    for (const host of hosts) {
      const journals = await host.execute(() => (host.node as unknown as Bank).readAtomic<number[]>(queries, {}));
      this.#history.check(new Map(ACCOUNTS.map((account, at) => [account, journals[at]])));
    }
  }
}
