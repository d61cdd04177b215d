/** One subscription in a partition, at a node or at the remote client. It moves elsewhere when its handle is gone. */
import { isDeepStrictEqual } from 'node:util';
import type { SubscribeCall } from '../../../../src/api/typed-calls.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { isExplained } from '../harness/calls.ts';
import { type Clients, type Endpoint, nameOf } from '../harness/clients.ts';
import { falseIfKilled, Killed } from '../harness/host.ts';
import type { TenantHistory } from './tenant-history.ts';
import { entryOf, type Question } from './tenants.ts';

interface Run {
  endpoint: Endpoint;
  began: number;
  answers: unknown[];
  end?: () => unknown;
}

export class TenantFollower {
  readonly history: TenantHistory;
  readonly #clients: Clients;
  readonly #question: Question;
  #run: Run | undefined;

  constructor(clients: Clients, history: TenantHistory, question: Question) {
    this.#clients = clients;
    this.history = history;
    this.#question = question;
  }

  /** Subscribes, unless it has a subscription that must still get answers. */
  renew(): void {
    const { timeline, members, around } = this.#clients.operator;
    const { endpoint: old = 'remote', began = 0 } = this.#run ?? {};
    if (!timeline.isIntactSince(began) || (old !== 'remote' && !members.includes(old))) this.close();
    if (this.#run !== undefined || timeline.isOpen) return;
    // The handle of a real process is out of reach.
    const endpoint = around.createHost === undefined ? this.#clients.pick() : 'remote';
    if (endpoint !== 'remote' && endpoint.node === undefined) return;
    const run: Run = { endpoint, began: timeline.now(), answers: [] };
    this.#run = run;
    const handle = endpoint === 'remote' ? this.#clients.remote : endpoint.node;
    const follow = () => this.#follow(run, handle as unknown as SubscribeCall<unknown, unknown>);
    (endpoint === 'remote' ? follow() : endpoint.execute(follow)).catch((error: SynodError) => {
      if (this.#run !== run) return;
      this.#run = undefined;
      const current = endpoint === 'remote' ? this.#clients.remote : endpoint.node;
      const isClosed = error instanceof Killed || (error.code === 'ERR_SYNOD_CLOSED' && current !== handle);
      const isEarly = run.answers.length === 0 && isExplained(error.code);
      if (isClosed || isEarly || !timeline.isIntactSince(run.began) || members.some((host) => host.isFaulty)) return;
      around.world.fail(`${this.name} fails at ${nameOf(endpoint)}: ${error.message}`);
    });
  }

  async #follow(run: Run, handle: SubscribeCall<unknown, unknown>): Promise<void> {
    if (this.#run !== run) return;
    const subscription = handle.subscribe(...entryOf(this.history.partition, this.#question));
    run.end = () => subscription.return();
    for await (const answer of subscription) run.answers.push(answer);
    throw new Error('it has ended');
  }

  get name(): string {
    return `the subscription to ${JSON.stringify(entryOf(this.history.partition, this.#question))}`;
  }

  /** True if the last answer is that of the known journal. */
  get isCurrent(): boolean {
    return isDeepStrictEqual(this.#run?.answers.at(-1), this.history.modelAfter().answer(this.#question));
  }

  /** Returns the check of the answers so far, which needs a journal that is read afterwards. */
  prepareCheck(): () => void {
    // Its handle may have closed since it was current.
    if (this.#run === undefined) return () => {};
    const { endpoint, began, answers: all } = this.#run;
    const answers = [...all];
    if (answers.length > 1)
      this.#clients.operator.tally(`${endpoint === 'remote' ? 'remote' : 'embedded'} tenant subscription`);
    return () => this.history.checkAnswers(this.#question, answers, began);
  }

  close(): void {
    const { endpoint = 'remote', end } = this.#run ?? {};
    this.#run = undefined;
    if (endpoint === 'remote') end?.();
    else if (end !== undefined && endpoint.node !== undefined) void endpoint.execute(end).catch(falseIfKilled);
  }
}
