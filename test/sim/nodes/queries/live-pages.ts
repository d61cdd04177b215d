/** Subscriptions to the pages of live-machine.ts, at nodes and at remote clients, and the check that they are current. */
import { createServer, request, type Server } from 'node:http';
import { isDeepStrictEqual } from 'node:util';
import type { MachineCalls, SubscribeCall } from '../../../../src/api/typed-calls.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { type Host, Killed } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import type { Step, Write } from '../machines/live-machine.ts';
import { FRESH } from './live-probe.ts';

export type Shop = MachineCalls<Write, Step[], unknown, unknown[]> & SubscribeCall<Step[], unknown[]>;

const BALANCER_PORT = 8900;

export const shopAt = ({ node }: Host): Shop => node as unknown as Shop;

/** Passes each HTTP request to a random running node, and allows no upgrade to another protocol. */
export class Balancer implements Disposable {
  readonly url = `http://127.0.0.1:${BALANCER_PORT}`;
  /** While this is set, it chooses the node. It gets the size of the largest answer since `largestBytes` was reset. */
  choose: ((largestBytes: number) => Host) | undefined;
  largestBytes = 0;
  readonly #server: Server;

  constructor({ around, voters }: Operator) {
    this.#server = createServer((incoming, outgoing) => {
      const running = voters.filter(({ node }) => node !== undefined);
      const host = this.choose?.(this.largestBytes) ?? around.world.prng.pick(running.length > 0 ? running : voters);
      const { method, url } = incoming;
      const { upgrade: _upgrade, connection: _connection, ...headers } = incoming.headers;
      const passed = request(new URL(url as string, host.url), { method, headers, agent: false }, (answer) => {
        let bytes = 0;
        answer.on('data', ({ length }) => (this.largestBytes = Math.max(this.largestBytes, (bytes += length))));
        outgoing.writeHead(answer.statusCode as number, { ...answer.headers, connection: 'keep-alive' });
        answer.on('error', () => outgoing.destroy()).pipe(outgoing);
      });
      outgoing.on('close', () => passed.destroy());
      incoming.on('error', () => {}).pipe(passed.on('error', () => outgoing.destroy()));
    });
    this.#server.listen({ port: BALANCER_PORT });
  }

  [Symbol.dispose](): void {
    this.#server.close(() => {});
    this.#server.closeAllConnections();
  }
}

export class Page {
  readonly steps: Step[];
  readonly key: string;
  /** A node, whose restarts the page outlasts by subscribing again, or a remote client. */
  readonly place: Host | Shop;
  /** Undefined until the current subscription has given an answer. */
  last: unknown[] | undefined;
  answers = 0;
  /** The time that the loop takes for its next answer. */
  busyMs = 0;
  readonly #operator: Operator;
  #isOpen = true;
  #end = async (): Promise<unknown> => undefined;

  constructor(pages: Pages, place: Host | Shop, steps: Step[], key: string) {
    this.#operator = pages.operator;
    this.place = place;
    this.steps = steps;
    this.key = key;
    this.#keepOpen(pages).catch((error) => this.#operator.around.world.fail(`the page ${this}: ${error}`));
  }

  toString(): string {
    return `${JSON.stringify(this.steps)} at ${'node' in this.place ? `node ${this.place.id}` : 'a client'}`;
  }

  async #keepOpen(pages: Pages): Promise<void> {
    const { place } = this;
    for (; this.#isOpen; await this.#operator.around.world.sleep(100)) {
      const node = 'node' in place && place.node;
      if (node === undefined) continue;
      const run = <Result>(work: () => Promise<Result>) => ('node' in place ? place.execute(work) : work());
      await run(async () => {
        const subscription = ((node || place) as Shop).subscribe(this.key, this.steps);
        this.#end = async () => (node && (place as Host).node !== node) || run(() => subscription.return());
        if (this.#isOpen) await this.#consume(subscription);
      }).catch((error: SynodError) => {
        const hasStopped = error instanceof Killed || (error.code === 'ERR_SYNOD_CLOSED' && node !== false);
        if (!hasStopped && !(pages.mayLackIndex && error.code === 'ERR_SYNOD_STATE_FULL')) throw error;
      });
      this.last = undefined;
    }
  }

  async #consume(answers: AsyncIterable<unknown[]>): Promise<void> {
    for await (const answer of answers) {
      this.last = answer;
      this.answers += 1;
      if (this.busyMs > 0) await this.#operator.around.world.sleep(this.busyMs);
    }
    if (this.#isOpen) throw new Error('The subscription has ended.');
  }

  async close(): Promise<void> {
    this.#isOpen = false;
    await this.#end().catch(() => {});
  }
}

export class Pages implements AsyncDisposable {
  readonly operator: Operator;
  readonly all: Page[] = [];
  /** While this is true, a subscription may end because its index was dropped. */
  mayLackIndex = false;
  /** What precedes all routing keys: a partition in braces, or nothing. */
  readonly partition: string;

  constructor(operator: Operator, partition = '') {
    this.partition = partition;
    this.operator = operator;
  }

  open(place: Host | Shop, steps: Step[], key = 'page:1'): Page {
    const page = new Page(this, place, steps, this.partition + key);
    this.all.push(page);
    return page;
  }

  close(page: Page): Promise<void> {
    this.all.splice(this.all.indexOf(page), 1);
    return page.close();
  }

  /** Makes a call at any node that can answer it, and repeats it after a failure. */
  async call<Result>(what: string, call: (shop: Shop) => Promise<Result>): Promise<Result> {
    const { voters, prng, network } = this.operator;
    let result: Result | undefined;
    await this.operator.until(what, async () => {
      const host = prng.pick(voters);
      if (host.node === undefined || network.isolated.has(host.id)) return false;
      const attempt = async (): Promise<boolean> => {
        result = await call(shopAt(host));
        return true;
      };
      return host.execute(attempt).catch(() => false);
    });
    return result as Result;
  }

  write(key: string, write: Write): Promise<unknown> {
    return this.call('a write is applied', (shop) => shop.propose(this.partition + key, write, { timeout: 2000 }));
  }

  /** Requires that each last answer comes to equal a fresh read. Nothing is written, so no write can hide a missed one. */
  async expectCurrent(pages: readonly Page[] = this.all): Promise<void> {
    const { world, trace } = this.operator.around;
    const steps = pages.flatMap((page) => page.steps);
    const outdated = async (): Promise<string | undefined> => {
      const fresh = await this.call('a read is answered', (shop) =>
        shop.read(this.partition + FRESH, steps, { timeout: 2000 }),
      );
      const wanted = pages.map((page) => fresh.splice(0, page.steps.length));
      const at = pages.findIndex((page, i) => !isDeepStrictEqual(page.last, wanted[i]));
      return pages[at] && `${pages[at]} has ${JSON.stringify(pages[at].last)}, not ${JSON.stringify(wanted[at])}`;
    };
    for (let pauseMs = 25; ; pauseMs *= 2) {
      await world.sleep(pauseMs);
      const problem = await outdated();
      if (problem === undefined) return;
      if (pauseMs < 10_000) continue;
      trace(problem);
      world.fail(`a subscription is outdated: ${problem.slice(0, 500)}`);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.splice(0).map((page) => page.close()));
  }
}
