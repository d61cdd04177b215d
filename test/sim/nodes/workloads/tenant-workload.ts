/**
 * Clients of the tenants (tenants.ts) in a story with partitions. They send equal commands with equal ids to several
 * partitions and keys, and `tenant-history.ts` checks each reply. After each episode, they repeat earlier ids. Then every
 * timer and message must have taken effect once, and indexes and subscriptions must agree with the model.
 */
import { deepStrictEqual, ok } from 'node:assert';
import type { Prng } from '../../../../src/base/prng.ts';
import { type Clients, type Endpoint, isAnswered, isRefused, nameOf } from '../harness/clients.ts';
import { KEYS } from '../harness/host.ts';
import type { Loss } from '../harness/timeline.ts';
import type { TenantCall, TenantResult } from '../tenants/tenant-calls.ts';
import { TenantFollower } from '../tenants/tenant-follower.ts';
import { type Request, TenantHistory } from '../tenants/tenant-history.ts';
import { targetOf } from '../tenants/tenant-model.ts';
import { drawMistakes, drawPage, drawQuery, drawRequests, drawSome } from '../tenants/tenant-requests.ts';
import {
  COUNT_MIN,
  entryOf,
  eventOf,
  ITEMS,
  type Journal,
  PARTITIONS,
  type Question,
  wholeKey,
} from '../tenants/tenants.ts';
import type { Workload } from './workloads.ts';

/** A reply holds the whole journal, and must fit into the simulator's small payloads. */
const REQUESTS_MAX = 120;
const REPEATED_PER_PARTITION = 4;
const EVERYTHING = { from: COUNT_MIN, offset: 0, reverse: false };

export class TenantWorkload implements Workload {
  readonly #clients: Clients;
  readonly #prng: Prng;
  readonly #histories: TenantHistory[];
  readonly #followers: TenantFollower[];
  /** The operator waits only for the shards of `KEYS` before it declares what must survive. */
  readonly #hasUnmarkedShards: boolean;
  /** Messages of earlier requests may be lost or repeated, because a loss has cut each shard at its own slot. */
  #exactFrom = 0;
  #numbers = 0;

  constructor(clients: Clients, prng: Prng) {
    const { timeline, around } = clients.operator;
    this.#clients = clients;
    this.#prng = prng;
    this.#hasUnmarkedShards = Number(around.settings.shards) > KEYS.length;
    const lookup = (partition: string, event: string) => this.#historyOf(partition).requests.get(event)?.entries;
    this.#histories = PARTITIONS.map((partition) => new TenantHistory(partition, timeline, lookup));
    this.#followers = this.#histories.flatMap((history) =>
      [drawQuery(prng), { page: drawPage(prng) }].map((question) => new TenantFollower(clients, history, question)),
    );
  }

  #historyOf(partition: string): TenantHistory {
    return this.#histories[PARTITIONS.indexOf(partition)];
  }

  lose({ time, hasHoles }: Loss): void {
    for (const history of this.#histories) history.lose(hasHoles && this.#hasUnmarkedShards ? 0 : time);
    if (hasHoles) this.#exactFrom = this.#clients.operator.timeline.now();
  }

  async round(): Promise<void> {
    const [prng, { coverage }] = [this.#prng, this.#clients];
    for (const follower of this.#followers) follower.renew();
    const history = prng.pick(this.#histories);
    const question = prng.chance(0.5) ? drawQuery(prng) : { handle: drawPage(prng) };
    await coverage.during(['machine calls', 'messages'], () =>
      Promise.all([this.#write(), this.#ask(history, question), prng.chance(0.1) && this.#makeMistakes()]),
    );
  }

  /** Resolves with true once `check` has accepted the result, and with false if a fault has prevented one. */
  async #call(
    tenant: TenantCall,
    check: (result: TenantResult, began: number) => void,
    { id, onRefused }: { id?: string | undefined; onRefused?: () => void } = {},
  ): Promise<boolean> {
    const { timeline, around } = this.#clients.operator;
    const [endpoint, began]: [Endpoint, number] = [this.#clients.pick(), timeline.now()];
    const call = { name: 'tenant' as const, keys: [], tenant, ...(id !== undefined && { options: { id } }) };
    const [outcome] = await this.#clients.send(endpoint, [call]);
    if (isRefused(outcome)) onRefused?.();
    if (!isAnswered(outcome)) return false;
    try {
      check(outcome.result as TenantResult, began);
    } catch (error) {
      const [sent, got] = [{ ...tenant, id }, outcome.result].map((value) => JSON.stringify(value));
      around.world.fail(`a tenant's call is wrong: at ${nameOf(endpoint)}, ${sent} gives ${got}, but ${error}`);
    }
    this.#clients.operator.tally(`${endpoint === 'remote' ? 'remote' : 'embedded'} tenant ${tenant.method}`);
    return true;
  }

  #write(): Promise<unknown> {
    const [prng, number, { timeline }] = [this.#prng, ++this.#numbers, this.#clients.operator];
    const [drawn, id] = [drawRequests(prng, number), prng.chance(0.8) ? `id-${number}` : undefined];
    const histories = drawSome(prng, this.#histories, 4).filter(({ requests }) => requests.size < REQUESTS_MAX);
    const send = async (history: TenantHistory, { entries, isAtomic }: (typeof drawn)[number]): Promise<void> => {
      const event = eventOf(number, entries[0][0]);
      const request = { event, entries, isAtomic, id, time: timeline.isOpen ? 0 : timeline.now() };
      history.requests.set(event, request);
      if (!(await this.#propose(history, request)) && id !== undefined) await this.#propose(history, request);
    };
    return Promise.all(histories.flatMap((history) => drawn.map((request) => send(history, request))));
  }

  #propose(history: TenantHistory, request: Request): Promise<boolean> {
    const { event, id, isAtomic } = request;
    const entries = request.entries.map(([item, order]): [string, unknown] => [
      wholeKey(history.partition, item),
      order,
    ]);
    const check = (result: TenantResult, began: number): void => {
      const isApplied = history.checkResult(request, result, began);
      this.#clients.operator.tally(`tenant ${isApplied ? request.entries[0][1].type : result.error?.machineCode}`);
    };
    const onRefused = (): void => void (id === undefined && history.refused.add(event));
    return this.#call({ method: isAtomic ? 'proposeAtomic' : 'propose', entries }, check, { id, onRefused });
  }

  /** Reads the journal and some queries at one moment. */
  #readJournal(history: TenantHistory): Promise<boolean> {
    const { partition } = history;
    const questions = [drawQuery(this.#prng), { page: EVERYTHING }];
    const entries = questions.map((question) => entryOf(partition, question));
    return this.#call(
      { method: 'readAtomic', entries: [[wholeKey(partition, 'journal'), null], ...entries] },
      ({ values: [journal, ...answers] = [] }, began) =>
        history.checkMoment(journal as Journal, questions, answers, began),
    );
  }

  /** An answer that has no journal must show a moment between its call and a later journal. */
  async #ask(history: TenantHistory, question: Question): Promise<boolean> {
    const { partition } = history;
    const { timeline } = this.#clients.operator;
    const began = timeline.now();
    let answers: unknown[] = [];
    const call: TenantCall =
      'handle' in question
        ? { method: 'index', parts: [partition], page: question.handle }
        : { method: 'read', entries: [entryOf(partition, question)] };
    const keep = (result: TenantResult): void => {
      answers = result.values ?? [result];
    };
    if (!(await this.#call(call, keep)) || !(await this.#readJournal(history))) return false;
    if (timeline.isIntactSince(began)) history.checkAnswers(question, answers, began);
    return true;
  }

  #makeMistakes(): Promise<unknown> {
    return Promise.all(
      drawMistakes(this.#prng).map(([call, entry]) =>
        this.#call(call, ({ error }) => deepStrictEqual([error?.code, error?.entry], ['ERR_SYNOD_KEY', entry])),
      ),
    );
  }

  async audit(): Promise<void> {
    const { operator } = this.#clients;
    await this.#readJournals();
    // No journal is known until a loss is repaired.
    if (operator.timeline.isOpen) return;
    await Promise.all(this.#histories.map((history) => this.#repeatIds(history)));
    await this.#makeMistakes();
    await operator.until("the tenants' timers have fired, and their messages have arrived", async () => {
      await this.#readJournals();
      return this.#histories.every((history) => this.#isSettled(history));
    });
    await operator.until('an index of all partitions is read', () => this.#listAll());
    for (const follower of this.#followers)
      await operator.until(`${follower.name} is current`, async () => {
        follower.renew();
        return follower.isCurrent || ((await this.#readJournal(follower.history)) && follower.isCurrent);
      });
    const checks = this.#followers.map((follower) => follower.prepareCheck());
    await this.#readJournals();
    for (const check of checks) check();
    for (const { events } of this.#histories)
      if (events.slice(1).some((text) => text.startsWith('v'))) operator.tally('migrated tenant');
  }

  async finish(): Promise<void> {
    await this.audit();
    for (const follower of this.#followers) follower.close();
  }

  #readJournals(): Promise<unknown> {
    const { operator } = this.#clients;
    return Promise.all(
      this.#histories.map((history) => operator.until('a journal is read', () => this.#readJournal(history))),
    );
  }

  /** Repeats some requests. It also tries the id of an applied transaction for another key of the partition. */
  async #repeatIds(history: TenantHistory): Promise<void> {
    const { operator } = this.#clients;
    const named = [...history.requests.values()].filter(({ id }) => id !== undefined);
    const transaction = named.findLast(({ isAtomic, event }) => isAtomic && history.events.includes(event));
    const drawn = named.length === 0 ? [] : drawSome(this.#prng, named, REPEATED_PER_PARTITION);
    for (const request of new Set([...drawn, ...named.slice(-1), ...(transaction ? [transaction] : [])])) {
      if (history.events.includes(request.event)) operator.tally('repeated tenant id');
      await operator.until('a repeated id is answered', () => this.#propose(history, request));
    }
    if (transaction === undefined) return;
    const key = wholeKey(history.partition, ITEMS.find((item) => item !== transaction.entries[0][0]) as string);
    await this.#call(
      { method: 'proposeAtomic', entries: [[key, { type: 'add', amount: 1 }]] },
      ({ error }) => deepStrictEqual(error, { code: 'ERR_SYNOD_ID_USED' }),
      { id: transaction.id },
    );
  }

  /** True if each applied request has had its timer or its message. Messages between two keys must keep their order. */
  #isSettled({ partition, requests, events }: TenantHistory): boolean {
    const lastArrivals = new Map<string, number>();
    let isSettled = true;
    for (const { event, entries, time } of events.flatMap((text) => requests.get(text) ?? [])) {
      const [[item, order]] = entries;
      if (order.type === 'later') isSettled &&= events.includes(`${event}!`);
      if (order.type !== 'ship' || (this.#exactFrom > 0 && time < this.#exactFrom)) continue;
      const target = targetOf(partition, order.to);
      const [there, text] = order.isRefused
        ? [events, `${event}>`]
        : [this.#historyOf(target[0]).events, `${event}<${PARTITIONS.indexOf(partition)}`];
      const [at, stream] = [there.indexOf(text), `${item} ${target} ${order.isRefused}`];
      isSettled &&= at >= 0;
      if (at < 0) continue;
      ok(at === there.lastIndexOf(text), `the message ${text} has arrived twice`);
      ok(at > (lastArrivals.get(stream) ?? -1), `the message ${text} has overtaken another`);
      lastArrivals.set(stream, at);
    }
    return isSettled;
  }

  /** Compares `list([])` with all models. Resolves with false if an event has come in between. */
  async #listAll(): Promise<boolean> {
    const journals = (): string => this.#histories.map(({ events }) => events).join('\n');
    const before = journals();
    let listed: unknown;
    const keep = ({ values }: TenantResult): void => {
      listed = values?.[0];
    };
    if (!(await this.#call({ method: 'index', parts: [], page: {} }, keep))) return false;
    await this.#readJournals();
    if (journals() !== before) return false;
    const sorted = this.#histories.toSorted((a, b) => Buffer.from(a.partition).compare(Buffer.from(b.partition)));
    deepStrictEqual(
      listed,
      sorted.flatMap((history) => history.modelAfter().answer({ handle: EVERYTHING })),
    );
    return true;
  }
}
