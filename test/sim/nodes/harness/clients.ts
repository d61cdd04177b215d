/** Sends the calls of the workloads to embedded handles and to a remote client, and classifies their errors. */
import { isDeepStrictEqual } from 'node:util';
import { type Client, openClient } from '../../../../src/client/client.ts';
import { CALL_MS, type Call, isExplained, NOT_APPLIED, type Outcome, perform } from './calls.ts';
import type { Coverage } from './coverage.ts';
import { type Host, Killed } from './host.ts';
import type { Operator } from './operator.ts';

const RETRIES_MAX = 4;

/** A node's embedded handle, or the remote client. */
export type Endpoint = Host | 'remote';

export const isAnswered = ({ code }: Outcome): boolean => code === undefined;
export const isRefused = ({ code }: Outcome): boolean => NOT_APPLIED.test(code ?? '');
export const nameOf = (endpoint: Endpoint): string =>
  endpoint === 'remote' ? 'the remote client' : `node ${endpoint.id}`;

export class Clients {
  readonly operator: Operator;
  readonly coverage: Coverage;
  /** The features that the story uses. */
  readonly features: ReadonlySet<string>;
  #remote: { url: string; client: Client } | undefined;

  constructor(operator: Operator, coverage: Coverage, features: ReadonlySet<string>) {
    this.operator = operator;
    this.coverage = coverage;
    this.features = features;
  }

  pick(): Endpoint {
    const { members, around } = this.operator;
    if (this.features.has('remote client') && around.world.prng.chance(0.3)) return 'remote';
    const open = members.filter(({ node }) => node !== undefined);
    return around.world.prng.pick(open.length > 0 ? open : members);
  }

  /** Makes calls without waiting in between. An error that no fault of the story explains fails the run. */
  async send(endpoint: Endpoint, calls: readonly Call[]): Promise<Outcome[]> {
    const { members, around, timeline } = this.operator;
    const isFaulty = (): boolean => members.some((host) => host.isFaulty);
    const [wasFaulty, began] = [isFaulty(), timeline.now()];
    const outcomes = await this.#send(endpoint, calls);
    for (const [at, { code, message }] of outcomes.entries()) {
      if (code === undefined || isExplained(code)) continue;
      // A remote watch can outlive its cluster, and the next one has no earlier changes.
      if (code === 'ERR_SYNOD_REVISION_GONE' && (timeline.isResharded || !timeline.isIntactSince(began))) continue;
      if (!wasFaulty && !isFaulty()) around.world.fail(`${calls[at].name} at ${nameOf(endpoint)} fails: ${message}`);
    }
    return outcomes;
  }

  /** Like `send`, but a write with an id is repeated through other endpoints until it is answered, or even longer. */
  async sendWithRetries(endpoint: Endpoint, calls: readonly Call[]): Promise<Outcome[]> {
    const { timeline, around } = this.operator;
    const began = timeline.now();
    let outcomes = await this.send(endpoint, calls);
    if (calls[0].options?.id === undefined) return outcomes;
    for (let left = RETRIES_MAX; left > 0 && (!isAnswered(outcomes[0]) || around.world.prng.chance(0.4)); left--) {
      if (!timeline.isIntactSince(began)) break;
      const [[first], [again]] = [outcomes, await this.send(this.pick(), calls)];
      if (isAnswered(first) && isAnswered(again) && !isDeepStrictEqual(first, again) && timeline.isIntactSince(began))
        around.world.fail(`a repeated write gives another reply: ${JSON.stringify([calls[0], first, again])}`);
      if (!isAnswered(first) && !isRefused(again)) outcomes = [again];
    }
    return outcomes;
  }

  /** Repeats a read until `host` answers it. */
  async insist<T>(host: Host, call: Call): Promise<T> {
    let outcome: Outcome = {};
    await this.operator.until(`node ${host.id} answers ${call.name}`, async () => {
      [outcome] = await this.send(host, [call]);
      return isAnswered(outcome);
    });
    return outcome.result as T;
  }

  async #send(endpoint: Endpoint, calls: readonly Call[]): Promise<Outcome[]> {
    if (endpoint === 'remote') return this.coverage.during('remote client', () => perform(this.remote, calls));
    if (endpoint.node === undefined) return calls.map(() => ({ code: 'ERR_SYNOD_CLOSED' }));
    return endpoint
      .execute(() => endpoint.perform(calls))
      .catch((error: unknown) => {
        if (!(error instanceof Killed)) throw error;
        return calls.map(() => ({ code: 'killed' }));
      });
  }

  /** The remote client. It is closed and replaced once the members have changed. */
  get remote(): Client {
    const url = this.operator.members.map((host) => host.url).join();
    if (this.#remote?.url !== url) this.closeRemote();
    this.#remote ??= { url, client: openClient({ url, timeoutMs: CALL_MS }) };
    return this.#remote.client;
  }

  /** The next remote call opens a new client. */
  closeRemote(): void {
    void this.#remote?.client.close();
    this.#remote = undefined;
  }
}
