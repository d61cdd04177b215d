/** Subscriptions to all accounts of call-bank-machine.ts, by `read` and by index, at each node and at a remote client. */
import { ok } from 'node:assert';
import type { SubscribeCall } from '../../../../src/api/typed-calls.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { type Host, Killed } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { shardAt } from '../harness/scene.ts';
import type { Method } from '../machines/call-bank-machine.ts';
import { ACCOUNTS, type Account } from './atomic-history.ts';
import type { Tellers } from './atomic-tellers.ts';
import { checkTotal } from './call-bank-procedures.ts';

type Auditor = SubscribeCall<Method[], Account[][]>;

interface Follower {
  name: string;
  method: Method;
  /** The changes of each account in the last answer. A node's next subscription continues from them. */
  changes: number[];
  /** True once the current subscription has given an answer. From then on, it must outlast any outage. */
  hasAnswer: boolean;
}

const reaches = (changes: readonly number[], least: readonly number[]): boolean =>
  least.every((count, at) => changes[at] >= count);

export class Followers {
  readonly #operator: Operator;
  readonly #tellers: Tellers;
  readonly #followers: Follower[] = [];
  readonly #running: Promise<void>[] = [];
  #isOpen = true;
  /** Ends the current subscriptions, each in its own process. */
  readonly #ends = new Map<Follower, () => Promise<unknown>>();

  constructor(operator: Operator, tellers: Tellers, client: unknown) {
    this.#operator = operator;
    this.#tellers = tellers;
    for (const method of ['read', 'index'] as const) {
      this.#start(`the client by ${method}`, method, (follower) => this.#follow(follower, client as Auditor));
      for (const host of operator.voters)
        this.#start(`node ${host.id} by ${method}`, method, (follower) => this.#followAt(follower, host));
    }
  }

  #start(name: string, method: Method, follow: (follower: Follower) => Promise<void>): void {
    const follower = { name, method, changes: ACCOUNTS.map(() => 0), hasAnswer: false };
    this.#followers.push(follower);
    this.#running.push(follow(follower).catch((error) => this.#operator.around.world.fail(`${name}: ${error}`)));
  }

  async #follow(follower: Follower, auditor: Auditor, host?: Host): Promise<void> {
    const subscription = auditor.subscribe('auditor', [follower.method]);
    const end = () => subscription.return();
    this.#ends.set(follower, host === undefined ? end : () => host.execute(end));
    for await (const [accounts] of subscription) {
      const changes = accounts.map((account) => account.changes);
      checkTotal(accounts);
      ok(reaches(changes, follower.changes), `the answer [${changes}] follows [${follower.changes}]`);
      this.#tellers.witness(accounts);
      Object.assign(follower, { changes, hasAnswer: true });
    }
    ok(!this.#isOpen, 'the subscription has ended');
  }

  /** Subscribes again after each start of the node. */
  async #followAt(follower: Follower, host: Host): Promise<void> {
    for (; this.#isOpen; await this.#operator.around.world.sleep(10)) {
      const { node } = host;
      if (node === undefined) continue;
      if (follower.method === 'index' && shardAt(host).indexes?.isBuilding)
        this.#operator.tally('subscription during a build');
      await host
        .execute(() => this.#follow(follower, node as unknown as Auditor, host))
        .catch((error: SynodError) => {
          const hasStopped = error instanceof Killed || (error.code === 'ERR_SYNOD_CLOSED' && host.node !== node);
          const isEarly = !follower.hasAnswer && /^ERR_SYNOD_(TIMEOUT|NO_LEADER)$/.test(error.code);
          if (!hasStopped && !isEarly) throw error;
        });
      follower.hasAnswer = false;
    }
  }

  /** The tellers pause meanwhile, because a later transfer would make up for a missed one. */
  async expectCurrent(): Promise<void> {
    await this.#tellers.pause();
    const latest = this.#tellers.acknowledged();
    for (const follower of this.#followers)
      await this.#operator.until(
        `the subscription of ${follower.name} reaches [${latest}]`,
        () => follower.hasAnswer && reaches(follower.changes, latest),
      );
    this.#tellers.resume();
  }

  async close(): Promise<void> {
    this.#isOpen = false;
    for (const end of this.#ends.values()) await end();
    await Promise.all(this.#running);
  }
}
