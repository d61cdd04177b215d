/**
 * Clients of the user machine, which share its accounts. Each reply names a position in its account's sequence of
 * commands, and the command before it. The replies must fit into one such sequence, in the order of real time, each
 * migration step must have run once, and each timer must fire once.
 */
import type { Prng } from '../../../../src/base/prng.ts';
import type { Call } from '../harness/calls.ts';
import { type Clients, type Endpoint, isAnswered, isRefused, nameOf } from '../harness/clients.ts';
import { type Host, KEYS } from '../harness/host.ts';
import { type Account, type LedgerCommand, releaseOf } from '../harness/ledger.ts';
import type { Loss } from '../harness/timeline.ts';
import type { Dump, Workload } from './workloads.ts';

/** The command with this value is the `count`th of its account, as a reply showed at `time`. */
interface Fact {
  count: number;
  value: string;
  time: number;
}

export class LedgerWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  readonly #facts = new Map<string, Fact[]>(KEYS.map((key) => [key, []]));
  /** The values of the commands that were reported as not applied. */
  readonly #refused = new Set<string>();
  /** The number of pending timers in the latest reply about each account. */
  readonly #pendingTimers = new Map<string, number>();
  #values = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  lose({ time }: Loss): void {
    for (const [key, facts] of this.#facts)
      this.#facts.set(
        key,
        facts.filter((fact) => fact.time <= time),
      );
  }

  async round(): Promise<void> {
    const { operator, coverage, features } = this.#clients;
    const prng = this.#prng;
    if (!operator.hasMachine) return;
    const isWrite = prng.chance(0.7);
    const isRaw = releaseOf(operator.machine).kind === 'raw';
    // A remote client takes no id for a raw machine.
    const takesId = features.has('request ids') && !(isRaw && features.has('remote client'));
    const hasId = isWrite && takesId && prng.chance(0.5);
    const hasTimer = isWrite && features.has('timers') && !isRaw;
    const timer = { name: prng.pick(['x', 'y']), ms: prng.pick([0, 1, 300, 3000]), isDate: prng.chance(0.3) };
    await coverage.during(['machine calls', ...(hasId ? ['request ids'] : []), ...(hasTimer ? ['timers'] : [])], () =>
      this.call(this.#clients.pick(), prng.pick(KEYS), isWrite, hasTimer ? { timer } : {}, hasId),
    );
  }

  /** Makes one checked call, and resolves with true if it was answered. */
  async call(
    endpoint: Endpoint,
    key: string,
    isWrite: boolean,
    extra: Partial<LedgerCommand> = {},
    hasId = false,
  ): Promise<boolean> {
    const { timeline, machine, around } = this.#clients.operator;
    const command = { key, value: `c${++this.#values}`, ...extra };
    const { kind } = releaseOf(machine);
    const keys = [kind === 'partitioned' ? `{${key}}account` : key];
    const call: Call = {
      ...{ name: isWrite ? 'propose' : 'read', keys, command, isRaw: kind === 'raw' },
      reusesBuffer: this.#clients.features.has('reused buffers'),
      ...(hasId && { options: { id: command.value } }),
    };
    const began = timeline.now();
    const [outcome] = await this.#clients.sendWithRetries(endpoint, [call]);
    if (isWrite && isRefused(outcome)) this.#refused.add(command.value);
    if (!isAnswered(outcome)) return false;
    if (!timeline.isIntactSince(began)) return true;
    const account = outcome.result as Account | null;
    const problem = this.#check(key, account, began, isWrite ? command.value : undefined);
    if (problem !== undefined)
      around.world.fail(`${call.name} at ${nameOf(endpoint)} ${problem}: ${key} is ${JSON.stringify(account)}`);
    return true;
  }

  #check(key: string, account: Account | null, began: number, written: string | undefined): string | undefined {
    const facts = this.#facts.get(key) as Fact[];
    const floor = facts.reduce((most, { count, time }) => (time < began ? Math.max(most, count) : most), 0);
    if ((account?.count ?? 0) < floor + (written === undefined ? 0 : 1))
      return `misses an acknowledged command (number ${floor})`;
    this.#pendingTimers.delete(key);
    if (account === null) return undefined;
    const { count, value, previous, versions, active, timers, strays } = account;
    if (strays.length > 0) return 'shows that a timer fired early, twice, or after it was canceled';
    this.#pendingTimers.set(key, Object.keys(timers).length);
    if (value !== (written ?? value)) return 'gets the reply of another command';
    if (this.#refused.has(value)) return 'shows a command that was reported as not applied';
    if (versions.some((version, at) => version !== versions[0] + at) || versions.at(-1) !== active)
      return 'shows that a migration step did not run exactly once';
    const time = this.#clients.operator.timeline.now();
    for (const fact of [
      { count, value, time },
      { count: count - 1, value: previous, time },
    ]) {
      const known = facts.find((one) => one.count === fact.count || one.value === fact.value);
      if (known === undefined) facts.push(fact);
      else if (known.count !== fact.count || known.value !== fact.value)
        return `contradicts an earlier reply (${known.value} was number ${known.count})`;
    }
    return undefined;
  }

  async audit({ host }: Dump): Promise<void> {
    if (this.#clients.operator.hasMachine) await Promise.all(KEYS.map((key) => this.#insist(host, key)));
  }

  finish(dump: Dump): Promise<void> {
    return this.#clients.operator.until('all timers have fired', async () => {
      await this.audit(dump);
      return [...this.#pendingTimers.values()].every((count) => count === 0);
    });
  }

  #insist(host: Host, key: string): Promise<void> {
    return this.#clients.operator.until(`the machine answers at node ${host.id}`, () => this.call(host, key, false));
  }
}
