/**
 * What the clients know of one partition: the requests that they have sent, and the longest journal that they have seen.
 * All journals must be prefixes of one sequence, in the order of real time, and the model must explain each reply.
 * The methods throw at a violation.
 */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { isDeepStrictEqual } from 'node:util';
import type { Timeline } from '../harness/timeline.ts';
import type { TenantResult } from './tenant-calls.ts';
import { type Entries, type Lookup, TenantModel } from './tenant-model.ts';
import type { Journal, Question, Receipt } from './tenants.ts';

export interface Request {
  /** Its name in the journal. */
  event: string;
  entries: Entries;
  isAtomic: boolean;
  id: string | undefined;
  /** When it was first sent, or 0 if that was during a loss. */
  time: number;
  /** The first result since the last loss. */
  result?: TenantResult | undefined;
}

const split = (events: string): string[] => (events === '' ? [] : events.split(' '));

export class TenantHistory {
  readonly partition: string;
  readonly requests = new Map<string, Request>();
  /** The requests that must not be applied. */
  readonly refused = new Set<string>();
  readonly #timeline: Timeline;
  readonly #lookup: Lookup;
  /** Each event, and when a client first saw it. */
  #known: { text: string; time: number }[] = [];

  constructor(partition: string, timeline: Timeline, lookup: Lookup) {
    this.partition = partition;
    this.#timeline = timeline;
    this.#lookup = lookup;
  }

  get events(): string[] {
    return this.#known.map(({ text }) => text);
  }

  /** Forgets what was seen after `time`. A repeated request may then have another result. */
  lose(time: number): void {
    this.#known = this.#known.slice(0, this.#floor(time + 1));
    for (const { event, id } of this.requests.values()) if (id !== undefined) this.refused.delete(event);
    for (const request of this.requests.values()) request.result = undefined;
  }

  /** The number of events that a call must see if it begins at `time`. */
  #floor(time: number): number {
    return this.#known.filter((event) => event.time < time).length;
  }

  modelAfter(events = this.events): TenantModel {
    const model = new TenantModel(this.partition, this.#lookup);
    for (const text of events) model.replay(text);
    return model;
  }

  /** Adds the journal that a call has seen. It was first sent at `sent`, and this attempt began at `began`. */
  #witness(events: readonly string[], began: number, sent = began): void {
    // After a loss, a sender may repeat a message that has already arrived.
    const local = events.filter((text) => !/[<>]/.test(text));
    strictEqual(new Set(local).size, local.length, `a command or a timer took effect twice: ${events}`);
    if (!this.#timeline.isIntactSince(began)) return;
    const floor = this.#timeline.isIntactSince(sent) ? this.#floor(sent) : 0;
    ok(events.length >= floor, `${events} misses acknowledged events of ${this.events}`);
    for (const [at, text] of events.entries()) {
      this.#known[at] ??= { text, time: this.#timeline.now() };
      if (this.#known[at].text !== text) throw new Error(`${events} contradicts ${this.events}`);
      ok(!this.refused.has(text), `${text} was reported as not applied`);
    }
  }

  /** Checks the result of a command or a transaction, and returns true if it was applied. */
  checkResult(request: Request, result: TenantResult, began: number): boolean {
    const { values, error } = result as { values?: Receipt[]; error?: TenantResult['error'] };
    const journal = values?.[0].journal ?? (error?.machineData as Journal | undefined);
    const events = split(journal?.events ?? '');
    const before = events.slice(0, -1);
    const model = this.modelAfter(before);
    const verdict = model.propose(request.entries);
    if ('counts' in verdict)
      deepStrictEqual(values?.map(({ count }) => count) ?? error, verdict.counts, `the model has ${verdict.counts}`);
    else {
      // One of Synod's own errors counts as a bug, once the shard has logged that level of the rules.
      const isBug = verdict.code === 'ERR_SYNOD_KEY' && error?.code === 'ERR_SYNOD_MACHINE_BUG';
      const expected = [
        isBug ? 'ERR_SYNOD_MACHINE_BUG' : 'ERR_SYNOD_REJECTED',
        verdict.code,
        request.isAtomic ? verdict.entry : undefined,
      ];
      deepStrictEqual([error?.code, error?.machineCode, error?.entry], expected, `the model has ${expected}`);
    }
    if (error?.machineCode !== 'ERR_SYNOD_KEY') {
      deepStrictEqual([events.at(-1), journal?.version], [request.event, model.version], 'the journal ends wrongly');
      // A refusal takes back its own event, and the version that a first event records.
      this.#witness(before.length > 1 ? before : [], began, request.time);
      if (values !== undefined) this.#witness(events, began, request.time);
    }
    if (this.#timeline.isIntactSince(began)) {
      request.result ??= result;
      deepStrictEqual(result, request.result, `the first result was ${JSON.stringify(request.result)}`);
      if (values === undefined) this.refused.add(request.event);
    }
    return values !== undefined;
  }

  /** Checks answers that show the same moment as `journal`. */
  checkMoment(journal: Journal, questions: readonly Question[], answers: readonly unknown[], began: number): void {
    const events = split(journal.events);
    const model = this.modelAfter(events);
    if (events.length > 0) strictEqual(model.version, journal.version, 'a migration has missed the partition');
    const expected = questions.map((question) => model.answer(question));
    deepStrictEqual(answers, expected, `the model has ${JSON.stringify(expected)}`);
    this.#witness(events, began);
  }

  /** Requires that the answers show moments from `began` on, in their order. A later journal must be known. */
  checkAnswers(question: Question, answers: readonly unknown[], began: number): void {
    const { events } = this;
    let at = this.#floor(began);
    const model = this.modelAfter(events.slice(0, at));
    for (const answer of answers)
      while (!isDeepStrictEqual(model.answer(question), answer)) {
        ok(at < events.length, `no moment explains ${JSON.stringify(answer)} for ${JSON.stringify(question)}`);
        model.replay(events[at++]);
      }
  }
}
