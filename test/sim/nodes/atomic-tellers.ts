/** The callers of the bank in atomic-machine.ts. They use every node, and record what they are told. */
import { ok } from 'node:assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { type Account, AtomicHistory, type BankCall, type Leg, OVERDRAFT } from './atomic-history.ts';
import type { Booking } from './atomic-machine.ts';
import { type Host, Killed } from './host.ts';
import type { Operator } from './operator.ts';

const ACCOUNTS = ['ann', 'bob', 'cy', 'dee', 'eve', 'flo'];
const TELLERS = 6;
const THINK_MS = 300;
const TIMEOUT_MS = 1500;
/** These errors promise that the attempt had no effect. */
const NOT_APPLIED = /^ERR_SYNOD_(TIMEOUT|NO_LEADER|UPGRADING|CLOSED)$/;

interface Bank {
  propose(key: string, booking: Booking, options: object): Promise<Account>;
  proposeAtomic(entries: (readonly [string, Booking])[], options: object): Promise<Account[]>;
  readAtomic<Answer>(entries: (readonly [string, string])[], options: object): Promise<Answer[]>;
}

export class Tellers {
  readonly #history = new AtomicHistory();
  readonly #operator: Operator;
  readonly #running: Promise<void>[];
  #isOpen = true;

  constructor(operator: Operator) {
    this.#operator = operator;
    this.#running = Array.from({ length: TELLERS }, () => this.#serve());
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
    if (prng.chance(0.2)) return legs.slice(0, 1);
    return [...legs, [prng.pick(ACCOUNTS), legs.reduce((rest, [, amount]) => rest - amount, 0)]];
  }

  /** Each leg costs `ms`. A call with an id is repeated while its outcome is unknown, and sometimes after a success. */
  async transfer(ms: number): Promise<void> {
    const operator = this.#operator;
    const call = this.#history.begin(this.#drawLegs());
    const entries = call.legs.map(([key, amount]) => [key, { call: call.number, amount, ms }] as const);
    const hasId = operator.prng.chance(0.6);
    const options = { timeout: TIMEOUT_MS, ...(hasId && { id: `${call.number}` }) };
    const send = async (bank: Bank): Promise<Account[]> =>
      entries.length === 1 ? [await bank.propose(...entries[0], options)] : bank.proposeAtomic(entries, options);
    for (let isFirst = true; isFirst || (hasId && call.effect === 'unknown'); isFirst = false) {
      const outcome = await this.#attempt(send);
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
    const consistency = this.#operator.prng.pick(['linearizable', 'lease', 'stale']);
    const call = this.#history.begin([], consistency === 'stale');
    const queries = ACCOUNTS.map((key) => [key, 'account'] as const);
    const outcome = await this.#attempt((bank) =>
      bank.readAtomic<Account>(queries, { consistency, timeout: TIMEOUT_MS }),
    );
    if (!Array.isArray(outcome)) return void this.#record(call, outcome, true);
    this.#history.end(
      call,
      'none',
      ACCOUNTS.map((account, at) => [account, outcome[at]]),
    );
    this.#operator.tally(`${consistency} read`);
  }

  /** Ends the calls, and checks their history against the journals of each host. */
  async close(hosts: readonly Host[]): Promise<void> {
    this.#isOpen = false;
    await Promise.all(this.#running);
    const queries = ACCOUNTS.map((key) => [key, 'journal'] as const);
    for (const host of hosts) {
      const journals = await host.execute(() => (host.node as unknown as Bank).readAtomic<number[]>(queries, {}));
      this.#history.check(new Map(ACCOUNTS.map((account, at) => [account, journals[at]])));
    }
  }
}
