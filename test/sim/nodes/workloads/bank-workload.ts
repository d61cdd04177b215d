/**
 * Clients of the wallets (bank.ts). Once all messages have arrived, the total must be exact, every stream complete and
 * in order, and there must be one job for each payment. An online backup and resharding change none of this.
 *
 * A loss with holes cuts each shard at its own slot. Later payments must then still arrive, the status must report a
 * loss if the books are wrong, and from then on the books must not change again.
 */
import type { Prng } from '../../../../src/base/prng.ts';
import { type Fate, type Payment, RECEIPTS, type Wallet } from '../harness/bank.ts';
import type { Call } from '../harness/calls.ts';
import { type Clients, type Endpoint, isAnswered, isRefused } from '../harness/clients.ts';
import { type Host, KEYS } from '../harness/host.ts';
import { releaseOf } from '../harness/ledger.ts';
import type { Loss } from '../harness/timeline.ts';
import type { Dump, Workload } from './workloads.ts';

const FATES: readonly Fate[] = ['accepted', 'accepted', 'accepted', 'returned', 'returned', 'failed'];

const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);

/** What the wallets and the status of one node show. */
class Books {
  readonly total: number;
  readonly gaps: number;
  readonly payments: number;
  /** The streams whose last payment has not arrived. */
  readonly open: string[];
  /** True if no timer and no message is pending. */
  readonly isQuiet: boolean;
  readonly missingFailures: number;
  readonly reportedLosses: number;

  constructor(wallets: readonly Wallet[], { node }: Host) {
    const merged = (part: 'sent' | 'arrived'): Record<string, number> =>
      Object.assign({}, ...wallets.map((wallet) => wallet[part]));
    const [sent, arrived] = [merged('sent'), merged('arrived')];
    const streams = Object.keys({ ...sent, ...arrived });
    const failing = streams.filter((stream) => stream.endsWith('failed'));
    const shards = node?.status().shards ?? [];
    const count = (name: 'pending' | 'failed' | 'lost' | 'orphaned'): number =>
      sum(shards.map(({ messages }) => messages?.[name] ?? 0));
    this.total = sum(wallets.map(({ balance }) => balance));
    this.gaps = sum(wallets.map(({ gaps }) => gaps));
    this.payments = sum(Object.values(sent));
    this.open = streams.filter((stream) => sent[stream] !== arrived[stream] && !failing.includes(stream));
    this.isQuiet = node !== undefined && count('pending') === 0 && wallets.every(({ scheduled }) => scheduled === 0);
    this.missingFailures = sum(failing.map((stream) => sent[stream])) - count('failed');
    this.reportedLosses = count('lost') + count('orphaned');
  }
}

export class BankWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  /** True until a loss has cut the shards at unrelated slots. */
  #isExact = true;
  /** What every audit must find. It is undefined from such a loss until the next audit. */
  #expected: Pick<Books, 'total' | 'gaps'> | undefined = { total: 0, gaps: 0 };
  /** The payments whose jobs must run, and those whose jobs must not. */
  #acknowledged: { receipt: string; time: number }[] = [];
  readonly #refused = new Set<string>();
  #receipts = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  get #isOpen(): boolean {
    const { hasMachine, machine } = this.#clients.operator;
    return hasMachine && releaseOf(machine).kind === 'store';
  }

  lose({ time, hasHoles }: Loss): void {
    this.#isExact &&= !hasHoles;
    if (!this.#isExact) this.#expected = undefined;
    this.#acknowledged = this.#acknowledged.filter((payment) => this.#isExact && payment.time <= time);
  }

  async round(): Promise<void> {
    if (!this.#isOpen) return;
    const prng = this.#prng;
    const { coverage, features } = this.#clients;
    const [from, to] = [prng.pick(KEYS), prng.pick(KEYS)];
    // Two payments in one stream show their order.
    const fates = prng.chance(0.3) ? new Array<Fate>(2).fill(prng.pick(FATES)) : [prng.pick(FATES)];
    const timer = features.has('timers') && prng.chance(0.3) ? { afterMs: prng.pick([1, 300]) } : {};
    const endpoint = this.#clients.pick();
    await coverage.during('messages', () =>
      Promise.all(fates.map((fate) => this.#pay(endpoint, from, { to, fate, ...timer }))),
    );
  }

  /** Resolves with true if the payment was acknowledged. */
  async #pay(endpoint: Endpoint, from: string, order: Omit<Payment, 'amount' | 'receipt'>): Promise<boolean> {
    const { operator, features } = this.#clients;
    const receipt = `r${++this.#receipts}`;
    const payment = { ...order, receipt, amount: order.fate === 'failed' ? 0 : this.#prng.range(1, 1000) };
    const hasId = features.has('request ids') && this.#prng.chance(0.3);
    const call: Call = {
      name: 'propose',
      keys: [from],
      command: { payment },
      ...(hasId && { options: { id: receipt } }),
    };
    const began = operator.timeline.now();
    const [outcome] = await this.#clients.sendWithRetries(endpoint, [call]);
    if (isRefused(outcome)) this.#refused.add(receipt);
    if (isAnswered(outcome) && operator.timeline.isIntactSince(began))
      this.#acknowledged.push({ receipt, time: operator.timeline.now() });
    return isAnswered(outcome);
  }

  async #read(host: Host): Promise<Books> {
    const wallets = KEYS.map((key) => this.#clients.insist<Wallet>(host, { name: 'wallet', keys: [key] }));
    return new Books(await Promise.all(wallets), host);
  }

  /** Resolves with the first books that satisfy `holds`. */
  async #until(what: string, host: Host, holds: (books: Books) => boolean | Promise<boolean>): Promise<Books> {
    let books: Books | undefined;
    await this.#clients.operator.until(what, async () => {
      books = await this.#read(host);
      return holds(books);
    });
    return books as Books;
  }

  async audit({ host }: Dump): Promise<void> {
    if (!this.#isOpen) return;
    const { operator } = this.#clients;
    this.#expected ??= await this.#resume(host);
    const expected = this.#expected;
    const { total } = await this.#until('all payments have arrived', host, ({ gaps, open, isQuiet }) => {
      if (gaps !== expected.gaps) operator.around.world.fail('a payment was skipped, repeated or out of order');
      return isQuiet && open.length === 0;
    });
    if (total !== expected.total) operator.around.world.fail(`the wallets' total is ${total}, not ${expected.total}`);
    if (!this.#isExact) return;
    await this.#until('each payment has one job, and each failed one is kept', host, async (books) => {
      const jobs = await this.#clients.insist<number>(host, { name: 'countJobs', keys: [RECEIPTS] });
      if (books.reportedLosses > 0) operator.around.world.fail('the status reports a loss of messages without a cause');
      return jobs === books.payments && books.missingFailures === 0;
    });
    operator.tally('exact bank audits');
  }

  /** Pays once more in each stream that a loss has left open, and resolves with the books once all is in step. */
  async #resume(host: Host): Promise<Books> {
    const paid = new Set<string>();
    const books = await this.#until('payments arrive again after the loss', host, async ({ open, isQuiet }) => {
      for (const stream of isQuiet ? open.filter((one) => !paid.has(one)) : []) {
        const [from, to, fate] = stream.split(' ');
        if (await this.#pay(host, from, { to, fate: fate as Fate })) paid.add(stream);
      }
      return isQuiet && open.length === 0;
    });
    if (books.gaps === 0 && books.total === 0) return books;
    await this.#until('the status reports the loss of messages', host, ({ reportedLosses }) => reportedLosses > 0);
    this.#clients.operator.tally('reported losses of messages');
    return books;
  }

  async finish({ host }: Dump): Promise<void> {
    if (!this.#isOpen) return;
    const { operator } = this.#clients;
    /** The id of each receipt's job, which may run more than once. */
    const ids = new Map<string, string>();
    await operator.until('every receipt is sent', async () => {
      if (this.#acknowledged.every(({ receipt }) => ids.has(receipt))) return true;
      const [{ result = [] }] = await this.#clients.send(host, [{ name: 'takeJobs', keys: [RECEIPTS] }]);
      for (const [receipt, id] of result as [string, string][]) {
        if (this.#refused.has(receipt)) operator.around.world.fail(`the refused payment ${receipt} has a job`);
        if ((ids.get(receipt) ?? id) !== id) operator.around.world.fail(`the payment ${receipt} has two jobs`);
        ids.set(receipt, id);
      }
      return false;
    });
  }
}
