/**
 * A client of the store that owns its keys, so that the reference model predicts each of its replies exactly. It sends
 * its calls through changing endpoints.
 *
 * After an unknown outcome or a loss, the keys have several possible states. The client then continues with new keys,
 * and every later audit must find one of those states.
 */
import { inspect, isDeepStrictEqual } from 'node:util';
import type { Prng } from '../../../../src/base/prng.ts';
import type { Entry, Expected } from '../../../../src/store/types.ts';
import type { Call, Outcome } from '../harness/calls.ts';
import { type Clients, type Endpoint, isAnswered, isRefused, nameOf } from '../harness/clients.ts';
import { StoreModel } from '../harness/store-model.ts';
import type { Loss } from '../harness/timeline.ts';
import type { Dump, Workload } from './workloads.ts';

const NAMES = ['k', 'l', 'm'];
const CHANGES_MAX = 30;
const DAY_MS = 86_400_000;

/** The calls of each feature. `store` is always in use. */
const CALLS: Readonly<Record<string, readonly Call['name'][]>> = {
  store: ['put', 'put', 'delete', 'increment', 'touch', 'ttl', 'ttl', 'get', 'list', 'count', 'clear'],
  batches: ['putMany', 'putMany', 'deleteMany', 'getMany'],
  transactions: ['atomic', 'atomic', 'transaction', 'update'],
  watches: ['watch'],
};
/** The writes that take their place in the handle's order at once. */
const ORDERED = new Set(['put', 'delete', 'increment', 'touch', 'putMany', 'deleteMany', 'atomic']);
const READS = new Set(['get', 'ttl', 'getMany', 'list', 'count', 'watch']);

const show = (value: unknown): string => inspect(value, { depth: 4, breakLength: Infinity, compact: true });

/** The keys of one hash tag, and their history. */
class Sequence {
  readonly prefix: string;
  readonly keys: string[];
  /** Every state that the keys may have had, with the time from which an audit may no longer find it. */
  readonly states = [{ model: new StoreModel(), until: Infinity }];
  /** The keys about which nothing is known. */
  readonly unknown = new Set<string>();
  /** The earliest time to which a loss may have returned the keys. */
  keptUntil = Infinity;
  isRetired = false;

  constructor(prefix: string) {
    this.prefix = prefix;
    this.keys = NAMES.map((name) => prefix + name);
  }

  get model(): StoreModel {
    return this.states[this.states.length - 1].model;
  }

  get possible(): StoreModel[] {
    return this.states.filter(({ until }) => until >= this.keptUntil).map(({ model }) => model);
  }

  lose({ time, hasHoles }: Loss): void {
    this.isRetired = true;
    this.keptUntil = Math.min(this.keptUntil, time);
    if (!hasHoles) return;
    const [first, ...others] = this.possible;
    const lastChange = ({ changes }: StoreModel, key: string): unknown => {
      const at = changes.findLastIndex((change) => change.key === key);
      return [at, changes[at]?.value];
    };
    for (const key of this.keys)
      if (others.some((model) => !isDeepStrictEqual(lastChange(model, key), lastChange(first, key))))
        this.unknown.add(key);
  }
}

export class StoreWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  readonly #sequences: Sequence[] = [];
  #values = 0;

  constructor(clients: Clients, prng: Prng) {
    this.#clients = clients;
    this.#prng = prng;
  }

  lose(loss: Loss): void {
    for (const sequence of this.#sequences) sequence.lose(loss);
  }

  async round(): Promise<void> {
    const { coverage, features, operator } = this.#clients;
    const prng = this.#prng;
    if (this.#sequences.at(-1)?.isRetired !== false)
      this.#sequences.push(new Sequence(`/{s${this.#sequences.length}}`));
    const sequence = this.#sequences[this.#sequences.length - 1];
    const endpoint = this.#clients.pick();
    const isBurst = features.has('unawaited calls') && prng.chance(0.4);
    const calls = this.#draw(sequence, isBurst ? prng.range(2, 5) : 1);
    const used = [
      ...Object.keys(CALLS).filter((feature) => calls.some(({ name }) => CALLS[feature].includes(name))),
      ...(calls.length > 1 ? ['unawaited calls'] : []),
      ...(calls.some(({ reusesBuffer }) => reusesBuffer) ? ['reused buffers'] : []),
      ...(calls[0].options?.id === undefined ? [] : ['request ids']),
    ];
    const began = operator.timeline.now();
    const outcomes = await coverage.during(used, () => this.#clients.sendWithRetries(endpoint, calls));
    // A remote write whose outcome is unknown may apply after the later ones.
    const isOrdered =
      endpoint !== 'remote' || outcomes.slice(0, -1).every((outcome) => isAnswered(outcome) || isRefused(outcome));
    if (isOrdered && operator.timeline.isIntactSince(began)) this.#check(sequence, endpoint, calls, outcomes);
    else {
      sequence.isRetired = true;
      for (const key of sequence.keys) if (calls.some((call) => mayChange(call, key))) sequence.unknown.add(key);
    }
    if (sequence.model.changes.length > CHANGES_MAX) sequence.isRetired = true;
  }

  #draw(sequence: Sequence, count: number): Call[] {
    const { features } = this.#clients;
    const [first] = sequence.model.changes;
    if (first === undefined) return [this.#drawCall(sequence, 'put', false)];
    const names = Object.keys(CALLS).flatMap((feature) => (features.has(feature) ? CALLS[feature] : []));
    const predicted = sequence.model.clone();
    const calls = Array.from({ length: count }, (_, at) => {
      const isLast = at === count - 1;
      const name = this.#prng.pick(
        names.filter((one) => count === 1 || ORDERED.has(one) || (isLast && one === 'watch')),
      );
      const call = this.#drawCall(sequence, name, count === 1);
      for (const part of split(call)) predicted.apply(part);
      return name === 'watch' ? { ...call, after: first.revision ?? 0, count: predicted.changes.length - 1 } : call;
    });
    return calls.some((call) => call.count === 0) ? [this.#drawCall(sequence, 'put', true)] : calls;
  }

  #drawCall({ prefix, keys, model }: Sequence, name: Call['name'], isAlone: boolean): Call {
    const { features } = this.#clients;
    const prng = this.#prng;
    const at = prng.range(0, keys.length);
    const [key, other] = [keys[at], keys[(at + 1) % keys.length]];
    const found = model.find(key);
    const conditions: Expected<string>[] = [
      'absent',
      'present',
      { value: found?.value ?? '0' },
      found?.revision ?? 'absent',
    ];
    const expiry = prng.pick([{ ttlMs: DAY_MS }, { expiresAt: Date.now() + DAY_MS }]);
    const takesCondition = ['put', 'delete', 'increment', 'touch'].includes(name) && model.changes.length > 0;
    const options: Call['options'] = {
      ...((name === 'atomic' || (takesCondition && prng.chance(0.4))) && { if: prng.pick(conditions) }),
      ...((name === 'touch' || (name === 'put' && prng.chance(0.3))) && expiry),
      ...(name === 'list' && { reverse: prng.chance(0.5) }),
      ...(READS.has(name) && prng.chance(0.3) && { consistency: 'lease' }),
    };
    const values = [0, 1, 2].map(() => `${++this.#values}`);
    if ((takesCondition || name === 'atomic') && isAlone && features.has('request ids') && prng.chance(0.5))
      options.id = `id-${values[0]}`;
    const isRange = ['list', 'count', 'clear', 'watch'].includes(name);
    const used = name.endsWith('Many')
      ? [key, other, key]
      : ['atomic', 'transaction'].includes(name)
        ? [key, other]
        : [key];
    const reusesBuffer = features.has('reused buffers') && prng.chance(0.5);
    return { name, keys: isRange ? [prefix] : used, values, options, reusesBuffer };
  }

  /** Follows every way in which the calls with an unknown outcome may have been applied or not, in their order. */
  #check(sequence: Sequence, endpoint: Endpoint, calls: Call[], outcomes: Outcome[]): void {
    const { timeline, around } = this.#clients.operator;
    const passed: StoreModel[] = [];
    let models = [sequence.model];
    for (const [at, whole] of calls.entries())
      for (const [index, call] of split(whole).entries()) {
        const outcome = outcomeOf(whole, outcomes[at], index);
        if (isRefused(outcome) || (!isAnswered(outcome) && READS.has(call.name))) continue;
        const next = models.map((model) => model.clone());
        const replies = next.map((model) => model.apply(call, outcome.result));
        passed.push(...models);
        if (!isAnswered(outcome)) sequence.isRetired = true;
        models = isAnswered(outcome)
          ? next.filter((_, one) => isDeepStrictEqual(replies[one], outcome.result))
          : [...models, ...next];
        if (models.length > 0) continue;
        around.trace(`  calls ${show(calls)} give ${show(outcomes)}`);
        around.world.fail(
          `${whole.name} at ${nameOf(endpoint)} differs from the model: ${show(outcome.result)} instead of ${show(replies[0])}`,
        );
        return;
      }
    const until = timeline.now();
    sequence.states.pop();
    sequence.states.push(
      ...passed.map((model) => ({ model, until })),
      ...models.map((model) => ({ model, until: Infinity })),
    );
  }

  /** A watch may end early during a fault. In a healthy cluster it must deliver a write that follows its start. */
  #auditWatch({ host }: Dump): Promise<void> {
    return this.#clients.operator.until(`a watch at node ${host.id} delivers`, async () => {
      const keys = [`/{w}${++this.#values}`];
      const [{ result: changes }, { result: revision }] = await this.#clients.send(host, [
        { name: 'watch', keys, count: 1 },
        { name: 'put', keys, values: ['1'] },
      ]);
      return isDeepStrictEqual(changes, [{ type: 'put', key: keys[0], value: '1', revision }]);
    });
  }

  /** In a healthy cluster, a watch must also deliver the writes since an earlier revision. */
  async finish({ host }: Dump): Promise<void> {
    if (!this.#clients.features.has('watches')) return;
    await this.#clients.operator.until(`a resumed watch at node ${host.id} delivers`, async () => {
      const keys = [`/{w}${++this.#values}`];
      const puts = ['1', '2'].map((value): Call => ({ name: 'put', keys, values: [value] }));
      const [after, revision] = (await this.#clients.send(host, puts)).map(
        ({ result }) => result as number | undefined,
      );
      if (after === undefined) return false;
      const [{ result }] = await this.#clients.send(host, [{ name: 'watch', keys, after, count: 1 }]);
      return isDeepStrictEqual(result, [{ type: 'put', key: keys[0], value: '2', revision }]);
    });
  }

  async audit(dump: Dump): Promise<void> {
    if (this.#clients.features.has('watches')) await this.#auditWatch(dump);
    for (const { keys, unknown, possible } of this.#sequences) {
      const known = keys.filter((key) => !unknown.has(key));
      const entryOf = (key: string): Entry<string> | undefined => dump.entries.get(key);
      if (possible.some((model) => known.every((key) => model.explains(key, entryOf(key))))) continue;
      const last = possible[possible.length - 1];
      this.#clients.operator.around.world.fail(
        `node ${dump.host.id} lacks acknowledged writes: it has ${show(known.map(entryOf))} instead of ${show(known.map((key) => last.find(key)))}`,
      );
    }
  }
}

function mayChange({ name, keys }: Call, key: string): boolean {
  return !READS.has(name) && keys.some((one) => key.startsWith(one));
}

/** A batch of writes is not atomic, so the model sees its entries one by one. */
function split(call: Call): Call[] {
  if (call.name !== 'putMany' && call.name !== 'deleteMany') return [call];
  const name = call.name === 'putMany' ? 'put' : 'delete';
  return call.keys.map((key, at) => ({ name, keys: [key], values: call.values?.slice(at) ?? [] }));
}

function outcomeOf({ name }: Call, outcome: Outcome, index: number): Outcome {
  if (name !== 'putMany' && name !== 'deleteMany') return outcome;
  return isAnswered(outcome) ? { result: (outcome.result as unknown[])[index] } : (outcome.entries?.[index] ?? outcome);
}
