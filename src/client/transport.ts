/**
 * Sends commands and queries to a shard over the best protocol that each node offers. That is the pipelined RESP
 * protocol after an HTTP Upgrade, or plain HTTP for proxies that drop the Upgrade header. The handshake also tells the
 * client how keys map to shards.
 */

import type { Socket } from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import type { ClusterIdentity } from '../api/cluster-identity.ts';
import type { Limits } from '../api/deadline.ts';
import { ENCODED } from '../api/net/paths.ts';
import type { Routing } from '../api/routing.ts';
import type { MachineStatus } from '../api/status/status.ts';
import { SynodError } from '../base/errors.ts';
import { plural } from '../base/plural.ts';
import { refuseTooLarge } from '../wire/command-size.ts';
import { OP_INDEX } from '../wire/kv/index-format.ts';
import { KV_RUN, SIDECAR_PREFIX_BYTES } from '../wire/kv/layout.ts';
import { operationOf, WAITING } from '../wire/kv/message-commands.ts';
import { startsWithMark } from '../wire/kv/sidecar-mark.ts';
import { RUN_RECORDS_MAX, type RunMode, readRunReplies, UPGRADE_PROTOCOL } from '../wire/resp-runs.ts';
import { TYPED_INDEX_PENDING } from '../wire/typed-protocol.ts';
import { checkLevel, type HttpClient, NODE_SHARE } from './http-client.ts';
import { asNodeFailure, RespLink } from './link.ts';
import { type Cancellation, DuplicateConnection, type PoolNode, type PoolRequest } from './node-pool.ts';
import { type Outcome, RepeatableBatch, type RepeatableOptions, type Result } from './repeatable-batch.ts';
import { afterSilence } from './silence-timer.ts';

/** The destination of a call: a shard, and the key-to-shard mapping that selected it. `key` is any key of the shard. */
export interface Target {
  routing: Routing;
  /** The transport's `generation` when the shard was selected. */
  generation: number;
  shard: number;
  key: string;
}

/**
 * How the client talks to one node: over the pipelined connection `link`, or over plain HTTP if `link` is undefined.
 */
interface Route {
  node: PoolNode;
  link: RespLink | undefined;
  /** The id of the node at the other end of `link`. */
  id: number | undefined;
  routing: Routing;
  generation: number;
  /** The node's `payloadBytesMax` setting, or Infinity if the node has not reported it. */
  payloadBytesMax: number;
  openedAt: number;
  /** What the node last reported, and when it may be asked again about a pending version. */
  machine: MachineStatus | undefined;
  checkAt: number;
  /** The open request for the status of the user's machine. All calls share it. */
  asking?: Promise<MachineStatus | undefined> | undefined;
}

export type { Result };

const CONNECT_MS = 10_000;
/**
 * How long the client uses plain HTTP with a node that declined the protocol upgrade. It then requests the upgrade
 * again, because the node may have been updated.
 */
const HTTP_ROUTE_MS = 30_000;
/**
 * If a node does not answer the HTTP Upgrade request within this time, the client also sends a request without the
 * Upgrade header.
 */
const UPGRADE_MS = 1000;
const LEADER_CHECK_MS = 10_000;
const SWITCH_CHECK_MS = 1000;
const WATCH_RETRY_MS = 50;
/** The wait before an address is asked again for another node. It doubles while the same node keeps answering. */
const DUPLICATE_MS_MIN = 100;
const DUPLICATE_MS_MAX = 2000;

export const remaining = ({ deadline, signal }: Limits) => ({
  timeoutMs: Math.ceil(deadline - performance.now()),
  signal,
});

export class Transport {
  /**
   * The key-to-shard mapping that a node last reported. The object is replaced, never modified, when the mapping
   * changes.
   */
  routing: Routing | undefined;
  /** The shard count that a node last reported. Unlike `routing`, it stays set after the cluster has refused it. */
  lastShards: number | undefined;
  /** Grows whenever `lastShards` changes, and so reveals a count that has changed and then returned. */
  generation = 0;
  /** The user's machine, as a node last reported it. */
  machine: MachineStatus | undefined;
  /** False until a node has said which machine it runs. */
  knowsForm = false;
  protocol: 'resp' | 'http' | undefined;
  /** The `payloadBytesMax` of the most recent connection. */
  payloadBytesMax = Number.POSITIVE_INFINITY;
  readonly #http: HttpClient;
  readonly #routes = new Map<PoolNode, Route>();
  readonly #opening = new Map<PoolNode, Promise<Route>>();
  /** The connections that were closed because they led to the same node as `twin`. */
  readonly #duplicates = new Map<PoolNode, { twin: RespLink; waitMs: number; until: number }>();
  #leaderCheckAt = 0;
  /** The routes through which a query may have been answered, and the count of those that have ended or switched. */
  readonly #answering = new Set<Route>();
  #deployments = 0;

  constructor(http: HttpClient) {
    this.#http = http;
    http.onClusterMove = () => this.#closeRoutes();
  }

  /** Resolves with a connection to the best-ranked reachable node, once its handshake is complete. */
  connect(limits: Limits): Promise<Route> {
    return this.#http.pool.run({ kind: 'read', ...remaining(limits), send: async (node) => this.#route(node) });
  }

  /** Asks a node about the user's machine, and updates `machine`. */
  askMachine(limits: Limits): Promise<MachineStatus | undefined> {
    const send = async (node: PoolNode) => this.#askMachineOf(await this.#route(node));
    return this.#http.pool.run({ kind: 'read', ...remaining(limits), send });
  }

  /** Like `connect`, but also makes `knowsForm` true. If a proxy hides the node's status, calls go without their keys. */
  async learnForm(limits: Limits): Promise<Route> {
    await this.askMachine(limits).catch((error: SynodError) => {
      if (error.code !== 'ERR_SYNOD_CONFIG') throw error;
      this.#noteMachine(undefined);
    });
    return this.connect(limits);
  }

  /** Sends one repeatable command, with retries. `onAttempt` is called just before each attempt is sent to a node. */
  write(target: Target, command: Uint8Array, kind: 'read' | 'idempotent', limits: Limits, onAttempt?: () => void) {
    return this.attempts(target, kind, limits, undefined, async (send) => {
      onAttempt?.();
      const [result] = await send([command]);
      if (result instanceof Uint8Array) return result;
      throw result.code === 'ERR_SYNOD_REPLY_EVICTED' && isRun(target, command) ? runReplyLost(result) : result;
    });
  }

  /**
   * Calls `attempt` with one node after another, until it resolves. It may pass up to `countMax` commands to `send`,
   * and the node applies them in order.
   */
  async attempts<T>(
    target: Target,
    kind: PoolRequest<unknown>['kind'],
    limits: Limits,
    onStall: (() => void) | undefined,
    attempt: (send: (commands: Uint8Array[]) => Promise<Result[]>, countMax: number) => Promise<T>,
  ): Promise<T> {
    if (kind === 'write') await this.#findLiveRoute(limits);
    // The caller of a `read` may repeat it, but it passes through the log.
    const sentKind = kind === 'write' ? kind : 'idempotent';
    const send: PoolRequest<T>['send'] = async (node, signal, remainingMs) => {
      const route = await this.#route(node);
      const countMax = route.link === undefined ? 1 : RUN_RECORDS_MAX;
      return attempt(
        (commands) => this.#send(route, target, 'write', sentKind, commands, signal, remainingMs),
        countMax,
      );
    };
    return this.#http.pool.run({ kind, send, onStall, ...remaining(limits) });
  }

  /**
   * Sends a batch of queries, and resolves with an outcome for each. Those that fail with a retryable error are sent
   * again, to another node if there is one.
   */
  read(
    target: Target,
    mode: RunMode,
    queries: readonly Uint8Array[],
    limits: Limits,
    isPersistent = false,
  ): Promise<Outcome[]> {
    return this.#sendRepeatable(target, mode, queries, { limits, isPersistent, lacksIndex: this.#lacksIndex });
  }

  /** Sends renewals. They are as harmless to repeat as queries, and leave a silent node sooner. */
  renew(target: Target, renewals: readonly Uint8Array[], limits: Limits): Promise<Result[]> {
    return this.#sendRepeatable(target, 'write', renewals, { limits, isUrgent: true }) as Promise<Result[]>;
  }

  #sendRepeatable(
    target: Target,
    mode: RunMode,
    payloads: readonly Uint8Array[],
    options: Omit<RepeatableOptions, 'connect'>,
  ): Promise<Outcome[]> {
    const connect: RepeatableOptions['connect'] = async (node) => {
      const route = await this.#route(node);
      return (part, signal) =>
        this.#send(route, target, mode, 'read', part, signal, remaining(options.limits).timeoutMs);
    };
    return new RepeatableBatch(this.#http.pool, payloads, { ...options, connect }).run();
  }

  /** A raw machine's reply may begin with any byte. */
  readonly #lacksIndex = (query: Uint8Array, reply: Uint8Array): boolean => {
    if (reply[0] === WAITING) return operationOf(query) === OP_INDEX;
    return reply[0] === TYPED_INDEX_PENDING && this.machine?.kind !== 'raw' && !startsWithMark(query);
  };

  /**
   * Resolves with true once the shard may have changed after the revision `after`. Resolves with false immediately if
   * the connection is plain HTTP, which cannot push notifications.
   */
  async watch(shard: number, after: number, signal: AbortSignal): Promise<boolean> {
    let route: Route | undefined;
    try {
      route = await this.connect({ deadline: performance.now() + CONNECT_MS, signal });
      if (route.link === undefined) return false;
      await route.link.watch(shard, after, signal);
    } catch {
      // Ignore the failure to wait for a change notification. The caller next reads the shard's change history, from
      // another node if there is one, and that read reports the error if it persists.
      if (signal.aborted) return true;
      if (route !== undefined) this.#http.pool.demote(route.node);
      await pause(WATCH_RETRY_MS);
    }
    return true;
  }

  /**
   * See machine-calls/deployment-watch.ts. A restart ends a node's link. Plain HTTP need not show one, so there each route counts
   * when it ends. A node that awaits a switch of the version is asked whether that has happened.
   */
  deployment(): number {
    this.#dropEndedRoutes();
    for (const route of this.#answering) {
      const { machine, checkAt } = route;
      if (machine === undefined || machine.activeVersion >= machine.version || performance.now() < checkAt) continue;
      route.checkAt = performance.now() + SWITCH_CHECK_MS;
      this.#askMachineOf(route).catch(() => {});
    }
    return this.#deployments;
  }

  #dropEndedRoutes(): void {
    for (const route of this.#answering) if (!isOpen(route) && this.#answering.delete(route)) this.#deployments += 1;
  }

  /** Call it when a request has shown that a node which is reached by plain HTTP may have restarted. */
  noteHttpFailure(): void {
    this.#deployments += 1;
  }

  #askMachineOf(route: Route): Promise<MachineStatus | undefined> {
    route.asking ??= this.#fetchMachine(route).finally(() => {
      route.asking = undefined;
    });
    return route.asking;
  }

  close(): void {
    this.#http.close();
    this.#closeRoutes();
  }

  /**
   * A command that cannot be retried is sent to only one node. This connects first, with failover, so that the command
   * is not lost in the handshake with a paused node, or in a connection that died while it was idle.
   */
  #findLiveRoute(limits: Limits): Promise<void> {
    const send: PoolRequest<void>['send'] = async (node, signal) => {
      const { link } = await this.#route(node);
      if (link?.isInDoubt) await link.hello(signal);
    };
    return this.#http.pool.run({ kind: 'read', ...remaining(limits), send });
  }

  /** Resolves with true if a new connection to the node's address is answered or refused, and with false after silence. */
  async #tryNewConnection(node: PoolNode): Promise<boolean> {
    if (this.#http.pool.isClosed) return true;
    // This also discards the node's idle sockets, which may be just as dead.
    this.#http.pool.demote(node);
    const controller = new AbortController();
    const cancelTimer = afterSilence(CONNECT_MS, () => controller.abort());
    const request = { method: 'GET', kind: 'read', path: '/routing', timeoutMs: 0, isBackground: true } as const;
    await this.#http.attempt(node, request, controller.signal).catch(() => {});
    cancelTimer();
    return !controller.signal.aborted;
  }

  #closeRoutes(): void {
    for (const { link } of this.#routes.values()) link?.close();
    this.#routes.clear();
  }

  async #send(
    route: Route,
    target: Target,
    mode: RunMode,
    kind: PoolRequest<unknown>['kind'],
    payloads: Uint8Array[],
    signal: Cancellation,
    remainingMs: number,
  ): Promise<Result[]> {
    if (signal.aborted)
      throw new SynodError(
        'ERR_SYNOD_ABORTED',
        'The request was not sent, because the call had already been aborted or had timed out.',
      );
    if (route.generation !== target.generation) throw reshardedError(route.routing);
    const isSingle = mode === 'write' && payloads.length === 1;
    const refusal = isSingle ? refuseTooLarge(payloads[0], route.payloadBytesMax) : undefined;
    if (refusal !== undefined) throw refusal;
    if (route.link === undefined) return this.#sendOverHttp(route, target, mode, payloads, signal, remainingMs);
    if (performance.now() > this.#leaderCheckAt) this.#preferLeader(route).catch(() => {});
    const timeoutMs = Math.max(1, Math.floor(NODE_SHARE * remainingMs));
    const results = readRunReplies(await route.link.run(target.shard, mode, kind, timeoutMs, payloads, signal));
    return results.map((result) => (result instanceof Uint8Array ? result : asNodeFailure(result)));
  }

  #sendOverHttp(
    route: Route,
    target: Target,
    mode: RunMode,
    payloads: Uint8Array[],
    signal: Cancellation,
    timeoutMs: number,
  ): Promise<Result[]> {
    const isWrite = mode === 'write';
    const parameters = { key: target.key, shards: target.routing.shards, consistency: isWrite ? undefined : mode };
    const path = ENCODED + (isWrite ? '/propose' : '/read');
    const request = { method: 'POST', kind: isWrite ? 'write' : 'read', path } as const;
    const send = (body: Uint8Array, position: number): Promise<Result> =>
      this.#http
        .attempt(route.node, { ...request, parameters, body, timeoutMs, passesTimeout: true, position }, signal)
        .catch((error: SynodError) => {
          if (error.code === 'ERR_SYNOD_CROSS_SHARD') this.#forgetCount(route.routing.shards);
          return error;
        });
    return Promise.all(payloads.map(send));
  }

  #adoptCount(shards: number): void {
    if (this.lastShards !== undefined) this.#forgetCount(this.lastShards);
    this.lastShards = shards;
    this.generation += 1;
  }

  /** Forgets a shard count that the cluster no longer has, and every route that was opened under it. */
  #forgetCount(shards: number): void {
    if (this.routing?.shards === shards) this.routing = undefined;
    for (const route of this.#routes.values()) {
      if (route.routing.shards !== shards) continue;
      this.#routes.delete(route.node);
      route.link?.close();
    }
  }

  /**
   * If the current node leads fewer shards than the average, makes the node that leads the most shards the preferred
   * one. Requests that go directly to a leader save a forwarding hop.
   */
  async #preferLeader({ node: current, link, routing }: Route): Promise<void> {
    const { pool } = this.#http;
    this.#leaderCheckAt = performance.now() + LEADER_CHECK_MS;
    if (pool.addresses === 1 || link === undefined) return;
    let { leads } = await link.hello();
    if (leads * pool.addresses >= routing.shards) return;
    const probe = async (node: PoolNode): Promise<void> => {
      const hello = await (await this.#route(node)).link?.hello(AbortSignal.timeout(pool.stallMs));
      if (hello === undefined || hello.leads <= leads || hello.unavailable.length + hello.full.length > 0) return;
      leads = hello.leads;
      pool.promote(node);
    };
    await Promise.all(
      pool.nodes
        .slice(0, pool.addresses)
        .filter((node) => node !== current)
        .map(probe),
    );
  }

  #route(node: PoolNode): Route | Promise<Route> {
    const route = this.#routes.get(node);
    if (route !== undefined && isOpen(route)) {
      this.routing ??= route.routing;
      return route;
    }
    const duplicate = this.#duplicates.get(node);
    if (duplicate?.twin.isUsable && performance.now() < duplicate.until) throw new DuplicateConnection(node.url);
    const opening = this.#opening.get(node) ?? this.#open(node).finally(() => this.#opening.delete(node));
    this.#opening.set(node, opening);
    return opening;
  }

  /**
   * Requests the protocol upgrade, and falls back to a plain `GET /routing`. The fallback is needed because some
   * proxies reject a request with an Upgrade header or never answer it.
   */
  #handshake(node: PoolNode, signal: AbortSignal): Promise<Socket | Uint8Array> {
    const [upgrading, plain] = [new AbortController(), new AbortController()];
    return new Promise((resolve, reject) => {
      let isAsked = false;
      const stop = (): void => {
        isAsked = true;
        cancelTimer();
        plain.abort();
      };
      const requestWithoutUpgrade = (): void => {
        if (isAsked) return;
        isAsked = true;
        const request = { method: 'GET', kind: 'read', path: '/routing', timeoutMs: 0, isBackground: true } as const;
        this.#http
          .attempt(node, request, plain.signal)
          .then(resolve, reject)
          .finally(() => plain.signal.aborted || upgrading.abort());
      };
      const cancelTimer = afterSilence(UPGRADE_MS, requestWithoutUpgrade);
      signal.addEventListener('abort', () => {
        stop();
        upgrading.abort();
        reject(new SynodError('ERR_SYNOD_UNREACHABLE', `${node.url.origin} did not answer within ${CONNECT_MS} ms.`));
      });
      this.#http.upgrade(node, '/routing', UPGRADE_PROTOCOL, upgrading.signal).then((answer) => {
        resolve(answer);
        stop();
        if (upgrading.signal.aborted && !(answer instanceof Uint8Array)) answer.destroy();
      }, requestWithoutUpgrade);
    });
  }

  async #open(node: PoolNode): Promise<Route> {
    const controller = new AbortController();
    const cancelTimer = afterSilence(CONNECT_MS, () => controller.abort());
    let link: RespLink | undefined;
    try {
      const answer = await this.#handshake(node, controller.signal);
      let routing: Routing | null;
      let id: number | undefined;
      let payloadBytesMax = Number.POSITIVE_INFINITY;
      let machine: MachineStatus | undefined;
      let cluster: ClusterIdentity | undefined;
      if (answer instanceof Uint8Array) {
        const { level, ...reported } = parseRouting(answer, node.url);
        checkLevel(level, node.url.origin);
        routing = reported;
      } else {
        link = new RespLink(answer, node.url.origin, () => this.#tryNewConnection(node));
        const hello = await link.hello(controller.signal);
        checkLevel(hello.level, node.url.origin);
        ({ routing, machine, cluster, payloadBytesMax, node: id } = hello);
        await this.#refuseDuplicate(node, id);
      }
      if (routing === null || this.#http.pool.isClosed) throw isNewError(node);
      const refusal = this.#http.guard.check(cluster, node.url);
      if (refusal !== undefined) throw refusal;
      // While a machine is being added, only some nodes report it. All of them accept kv commands with the mark.
      if (this.routing?.isKvBeside === true) routing = { ...this.routing, ...routing, isKvBeside: true };
      if (routing.shards !== this.lastShards) this.#adoptCount(routing.shards);
      if (JSON.stringify(routing) !== JSON.stringify(this.routing)) this.routing = routing;
      this.#noteMachine(machine);
      if (machine === undefined) this.knowsForm = false;
      const route = {
        node,
        link,
        id,
        routing,
        generation: this.generation,
        payloadBytesMax,
        openedAt: performance.now(),
        machine,
        checkAt: 0,
      };
      this.#dropEndedRoutes();
      this.#answering.add(route);
      this.#routes.set(node, route);
      this.protocol = link === undefined ? 'http' : 'resp';
      this.payloadBytesMax = payloadBytesMax;
      return route;
    } catch (error) {
      link?.close();
      // The pool demotes a node only for a retryable error. A wrong address would otherwise fail every later call too.
      if (!(error as SynodError).retryable) this.#http.pool.demote(node);
      throw error;
    } finally {
      cancelTimer();
    }
  }

  async #fetchMachine(route: Route): Promise<MachineStatus | undefined> {
    const { node, link } = route;
    const signal = AbortSignal.timeout(CONNECT_MS);
    let machine = (await link?.hello(signal))?.machine;
    if (machine === undefined) {
      const request = { method: 'GET', kind: 'read', path: '/status', timeoutMs: 0, isBackground: true } as const;
      const status = await this.#http.attempt(node, request, signal);
      ({ machine } = JSON.parse(Buffer.from(status).toString()) as { machine?: MachineStatus });
    }
    if (route.machine !== undefined && route.machine.activeVersion !== machine?.activeVersion) this.#deployments += 1;
    route.machine = machine;
    this.#noteMachine(machine);
    return machine;
  }

  #noteMachine(machine: MachineStatus | undefined): void {
    this.machine = machine;
    this.knowsForm = true;
  }

  /**
   * Throws if another connection to the same address leads to the node `id` and still works. Requests would only be
   * sent to that node twice, and the connection is needed to find a different one.
   */
  async #refuseDuplicate(node: PoolNode, id: number): Promise<void> {
    const isTwin = (route: Route): boolean => route.node.url === node.url && route.id === id && !!route.link?.isUsable;
    const twin = [...this.#routes.values()].find(isTwin)?.link;
    if (twin === undefined) return;
    const ping = twin.hello(AbortSignal.timeout(this.#http.pool.stallMs));
    if (!(await ping.then(Boolean, () => false))) return;
    const last = this.#duplicates.get(node);
    const isRepeat = last !== undefined && performance.now() < last.until + DUPLICATE_MS_MAX;
    const waitMs = isRepeat ? Math.min(2 * last.waitMs, DUPLICATE_MS_MAX) : DUPLICATE_MS_MIN;
    this.#duplicates.set(node, { twin, waitMs, until: performance.now() + waitMs });
    throw new DuplicateConnection(node.url);
  }
}

const isOpen = ({ link, openedAt }: Route): boolean => link?.isUsable ?? performance.now() - openedAt < HTTP_ROUTE_MS;

const isRun = ({ routing }: Target, command: Uint8Array): boolean =>
  command[routing.isKvBeside === true ? SIDECAR_PREFIX_BYTES : 0] === KV_RUN;

/** A run that has passed through the log may have been skipped there. A repeat finds out, and recovers the replies. */
export function runReplyLost(cause: SynodError): SynodError {
  const message = 'The node has lost the reply. The command may or may not have taken effect.';
  return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', message, { cause });
}

function parseRouting(body: Uint8Array, url: URL): Routing & { level?: number } {
  try {
    const routing = JSON.parse(Buffer.from(body).toString());
    if (routing.shards >= 1) return routing;
  } catch {}
  throw new SynodError('ERR_SYNOD_CONFIG', `${url.href} is not a Synod endpoint. Use the client.listen of a node.`);
}

function isNewError({ url }: PoolNode): SynodError {
  const message = `${url.origin} has not connected to its peers yet, or is being resharded. Try again.`;
  return new SynodError('ERR_SYNOD_NO_LEADER', message);
}

function reshardedError({ shards }: Routing): SynodError {
  return new SynodError(
    'ERR_SYNOD_CROSS_SHARD',
    `The cluster now has ${plural(shards, 'shard')}. Nothing was done; call again.`,
  );
}
