/** Callers at several endpoints append to one key at once, by `update` and by transactions. */
import type { Prng } from '../../../../src/base/prng.ts';
import type { Entry } from '../../../../src/store/types.ts';
import { AppendHistory } from '../../../support/append-history.ts';
import type { Call } from '../harness/calls.ts';
import { type Clients, isAnswered, isRefused } from '../harness/clients.ts';
import type { Dump, Workload } from './workloads.ts';

const APPENDS_MAX = 40;
const NAMES = ['appendByUpdate', 'appendByUpdate', 'appendByTransaction'] as const;

export class ContentionWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  /** The keys that no loss has touched. The last one is in use. */
  #keys: { key: string; history: AppendHistory; began: number }[] = [];
  #appends = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  lose(): void {
    this.#keys = [];
  }

  async round(): Promise<void> {
    const { coverage, operator } = this.#clients;
    const { timeline } = operator;
    const prng = this.#prng;
    if (timeline.isOpen || prng.chance(0.5)) return;
    if ((this.#keys.at(-1)?.history.size ?? APPENDS_MAX) >= APPENDS_MAX)
      this.#keys.push({
        key: `/{shared${this.#appends}}`,
        history: new AppendHistory(),
        began: timeline.now(),
      });
    const { key, history, began } = this.#keys[this.#keys.length - 1];
    const burst = async (): Promise<void> => {
      const items = Array.from({ length: prng.range(1, 5) }, () => `${++this.#appends}`);
      const calls = items.map((item): Call => ({ name: prng.pick(NAMES), keys: [key], values: [item] }));
      for (const item of items) history.begin(item);
      const outcomes = await this.#clients.send(this.#clients.pick(), calls);
      for (const [at, outcome] of outcomes.entries())
        if (isAnswered(outcome)) history.acknowledge(items[at], outcome.result as Entry<string>);
        else if (isRefused(outcome)) history.refuse(items[at]);
    };
    await coverage.during('transactions', () => Promise.all(Array.from({ length: prng.range(1, 4) }, burst)));
    if (timeline.isIntactSince(began)) this.#report(key, history.violation());
  }

  async audit({ entries }: Dump): Promise<void> {
    for (const { key, history, began } of this.#keys)
      if (this.#clients.operator.timeline.isIntactSince(began))
        this.#report(key, history.violation(entries.get(key)?.value ?? ''));
  }

  #report(key: string, violation: string | undefined): void {
    if (violation !== undefined)
      this.#clients.operator.around.world.fail(`the appends to ${key} are not linearizable: ${violation}`);
  }
}
