/**
 * A handle on a cluster that runs in other processes. It uses the nodes' client endpoints and does not load the engine.
 *
 *   write ─▶ WriteOrder ─▶ Batcher ─▶ WriteQueue ─▶ RunWriter ─▶ Transport ─▶ NodePool ─▶ pipelined protocol, or HTTP
 *   read ────────────────▶ Batcher ─▶ ReadQueue ───────────────▶ Transport
 *
 * kv commands are sent in runs: numbered batches that the kv machine applies at most once.
 */

import { listOf, proposeMany } from '../api/batch.ts';
import {
  BYTES_RECEIVER,
  callCommand,
  callQuery,
  isPersistent,
  isUrgent,
  type Receiver,
  type Sender,
} from '../api/calls.ts';
import { type Limits, optionsWithin, timedOutUnsent } from '../api/deadline.ts';
import { checkOptionNames } from '../api/option-names.ts';
import type { CallOptions, CommandOptions, ReadOptions, SessionOptions } from '../api/options.ts';
import { OPTION_NAMES } from '../api/options.ts';
import { keysOfShards, type Routing, shardOf } from '../api/routing.ts';
import type { MachineStatus } from '../api/status/status.ts';
import type { TopKeys, TopKeysOptions } from '../api/top-keys.ts';
import type { AnyReply, MachineCalls, SubscribeCall, SubscribeOptions, Subscription } from '../api/typed-calls.ts';
import type { AtomicCalls, CalledKinds, FirstParts, Index, IndexCall, KindCalls, KindsOf } from '../api/typed-kinds.ts';
import { SynodError } from '../base/errors.ts';
import { readUtf8 } from '../base/utf8.ts';
import type { EntityCalls } from '../machine-calls/entity-calls.ts';
import { checkedId, proposeNamedValue } from '../machine-calls/machine-call.ts';
import { noteContext } from '../store/handle-context.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { canReroute, checkReroute, kvPart } from '../store/rerouting.ts';
import { payloadOfValue } from '../wire/caller-value.ts';
import { isRepetition, lookupOf } from '../wire/kv/id-lookup.ts';
import { KV_RUN, SIDECAR_PREFIX_BYTES } from '../wire/kv/layout.ts';
import { isRequest, REQUEST_HEADER_BYTES, withoutId } from '../wire/kv/request.ts';
import { keyOfKvCommand } from '../wire/kv/single-key.ts';
import { RUN_MODES } from '../wire/resp-runs.ts';
import { isTraced } from '../wire/tracing.ts';
import { type Batch, Batcher, type Delivery } from './batcher.ts';
import { checkClientOptions, checkPayload, checkSignal, checkTimeout, checkToken, parseUrls } from './check-options.ts';
import { HttpClient } from './http-client.ts';
import { type MachineSession, openMachineSession, type Post, type SessionCall } from './machine-session.ts';
import { dropRemotely, type PartitionCaller, restoreRemotely } from './partition-calls.ts';
import { ReadQueue } from './read-queue.ts';
import { withMark } from './run-writer.ts';
import type { ClientTls } from './tls-options.ts';
import { remoteTopKeys } from './top-keys.ts';
import { type CallKind, isQueryKind, tracing } from './traced-call.ts';
import { type Result, remaining, type Target, Transport } from './transport.ts';
import { type ClientMachine, typedClient, ValueCalls } from './typed-client.ts';
import { WatchPoller } from './watch-poller.ts';
import { WriteOrder } from './write-order.ts';
import { WriteQueue } from './write-queue.ts';

/** The options of `openClient`. Only `url` is required. */
export interface ClientOptions {
  /** The client endpoints of some or all nodes, as an array or separated by commas. A path prefix is kept. */
  url: string | URL | readonly (string | URL)[];
  /** The certificate authority and the client's certificate, for `https:` URLs. It is refused with an `http:` URL. */
  tls?: ClientTls;
  /** A token from `synod token`, for nodes with `client.access`. Surrounding white space is ignored. */
  token?: string | undefined;
  /**
   * The default time limit of a call in milliseconds, including all retries. As in `openCluster`, 0 means no limit.
   * Default: 10,000.
   */
  timeoutMs?: number;
}

const TIMEOUT_MS = 10_000;
const CONNECTIONS = 64;
/** Over HTTP, each renewal that overtakes is a request of its own. Beyond this many at once, they share the runs. */
const HTTP_RENEWALS_MAX = 16;
/** The nodes that a call may try, so that one address is as good as a list of three. */
const NODES_MIN = 3;
/**
 * How long a node may hold a long poll before answering. This bounds how long watches take to notice that the node is
 * paused or partitioned from the cluster.
 */
const LONG_POLL_MS = 2000;

const parse = <T>(bytes: Uint8Array): T => JSON.parse(readUtf8(bytes)) as T;

/**
 * A connection to a cluster that runs in other processes, from `openClient`. It fails over between the nodes, and works
 * with `kv`, the recipes and the adapters.
 */
export class Client implements ByteHost, AsyncDisposable {
  /** @internal The default timeout of a call. */
  readonly timeoutMs: number;
  readonly #closing = new AbortController();
  /** @internal Aborted by `close`. */
  readonly closeSignal: AbortSignal = this.#closing.signal;
  readonly #http: HttpClient;
  readonly #transport: Transport;
  readonly #batcher = new Batcher((batch) => this.#sendBatch(batch));
  readonly #order = new WriteOrder();
  readonly #targets: Target[] = [];
  /** The queues of each shard, by mode. */
  readonly #queues = new WeakMap<Target, Record<string, WriteQueue | ReadQueue>>();
  readonly #ofValues: Sender = {
    sendCommand: (key, value, to, context, options) => this.#write(key, value, 'valueCommand', to, context, options),
    sendQuery: (key, value, to, context, options) => this.#send(key, value, 'valueQuery', to, context, options),
  };
  readonly #ofNamedValues: Pick<Sender, 'sendCommand'> = {
    sendCommand: (key, request, to, context, options) => this.#send(key, request, 'valueRequest', to, context, options),
  };
  /** Serves `openClient<typeof machine>`, whose commands and queries are values instead of bytes. */
  readonly #values = new ValueCalls(this);
  /** The number of unanswered renewals that overtake the other writes. */
  #renewals = 0;
  readonly #sendTraced = tracing(this.#enqueue.bind(this), () => this.#transport.routing);
  #routingRequest: Promise<Routing> | undefined;
  /** The calls that are waiting for a node to report the key-to-shard routing, in the order in which they were made. */
  readonly #routingWaiters = new Set<(routing: Routing) => void>();
  readonly #poller = new WatchPoller((after, signal) => this.#poll(after, signal));

  constructor(options: ClientOptions) {
    checkClientOptions(options);
    const { url, tls = {}, token, timeoutMs = TIMEOUT_MS } = options;
    const urls = parseUrls(url);
    this.timeoutMs = checkTimeout(timeoutMs);
    this.#http = new HttpClient({
      urls,
      timeoutMs,
      tls,
      token: checkToken(token),
      connections: CONNECTIONS,
      nodesMin: NODES_MIN,
    });
    this.#transport = new Transport(this.#http);
    noteContext(this);
  }

  /** The parameters that map keys to shards. Until a node has reported them, this getter returns a promise. */
  get routing(): Routing | Promise<Routing> {
    if (this.#transport.routing !== undefined) return this.#transport.routing;
    this.#routingRequest ??= this.#fetchRouting(this.#limits()).finally(() => {
      this.#routingRequest = undefined;
    });
    return this.#routingRequest;
  }

  /**
   * The protocol of the most recent connection. It is 'http' if a proxy did not allow the upgrade to the faster 'resp'
   * protocol.
   */
  get protocol(): 'resp' | 'http' | undefined {
    return this.#transport.protocol;
  }

  /**
   * @internal Like the `routing` getter, but any request to a node is limited by the timeout and signal in `options`.
   */
  async routingWithin(options: CallOptions | undefined): Promise<Routing> {
    return this.#transport.routing ?? this.#fetchRouting(this.#limits(options));
  }

  #fetchRouting(limits: Limits): Promise<Routing> {
    return new Promise((resolve, reject) => this.#awaitRouting(limits, resolve, reject));
  }

  /** All waiters resume at once and in order when any of their requests is answered, so that no call overtakes them. */
  #awaitRouting(
    limits: Limits,
    resume: (routing: Routing) => void,
    fail: (error: unknown) => void,
    needsForm = false,
  ): void {
    const waiters = this.#routingWaiters.add(resume);
    const release = ({ routing }: { routing: Routing }): void => {
      const due = [...waiters];
      waiters.clear();
      for (const waiter of due) waiter(routing);
    };
    const route = needsForm ? this.#transport.learnForm(limits) : this.#transport.connect(limits);
    route.then(release, (error) => waiters.delete(resume) && fail(error));
  }

  /**
   * Replicates a command in the shard of `key` and resolves with the machine's reply. A kv command is repeated at other
   * nodes and applied once. A command for your own machine is repeated only if it has an `id`. Its bytes are only
   * the encoded value, and the client adds the key.
   *
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: the command may have been applied, or may be applied later.
   */
  async propose(key: string, command: Uint8Array, options?: CommandOptions): Promise<Uint8Array> {
    if (!ArrayBuffer.isView(command)) return this.#values.propose(key, command, options) as Promise<never>;
    if (checkedId(options) === undefined) return callCommand(this.#ofValues, key, command, BYTES_RECEIVER, options);
    checkPayload(command);
    return proposeNamedValue(this, this.#ofNamedValues, key, command, options as CommandOptions);
  }

  /**
   * Proposes many commands, and resolves with their replies in order. Those of one shard are applied in order.
   *
   * @throws {BatchError} If any command fails. `results` has the outcome of each.
   */
  async proposeMany(
    entries: Iterable<readonly [key: string, command: Uint8Array]>,
    options?: CallOptions,
  ): Promise<Uint8Array[]> {
    const list = listOf(entries);
    const isValue = Array.isArray(list[0]) && !ArrayBuffer.isView(list[0][1]);
    return isValue ? (this.#values.proposeMany(list, options) as never) : proposeMany(this.#ofValues, list, options);
  }

  /** @internal Like `propose`, but passes the outcome to `receiver` instead of returning a promise; see `Sender`. */
  sendCommand<C>(key: string, command: Uint8Array, receiver: Receiver<C>, context: C, options?: CallOptions): void {
    this.#write(key, command, 'command', receiver, context, options);
  }

  /** @internal Like `read`, but passes the outcome to `receiver` instead of returning a promise; see `Sender`. */
  sendQuery<C>(key: string, query: Uint8Array, receiver: Receiver<C>, context: C, options?: ReadOptions): void {
    this.#send(key, query, 'query', receiver, context, options);
  }

  /** Keeps a new command behind the store's writes that wait for the routing. A resend must not come here. */
  #write<C>(key: string, bytes: Uint8Array, kind: CallKind, to: Receiver<C>, context: C, options?: CallOptions): void {
    if (KvCalls.unroutedOf(this) === undefined) {
      this.#send(key, bytes, kind, to, context, options);
      return;
    }
    try {
      checkPayload(bytes);
      const [copy, limits] = [new Uint8Array(bytes), this.#limits(options)];
      const send = (): void => this.#send(key, copy, kind, to, context, { ...options, ...optionsWithin(limits) });
      KvCalls.of(this)
        .inOrder(send, options)
        .catch((error) => to.fail(context, error));
    } catch (error) {
      to.fail(context, error);
    }
  }

  #send<C>(key: string, bytes: Uint8Array, kind: CallKind, to: Receiver<C>, context: C, options?: ReadOptions): void {
    if (isTraced(isQueryKind(kind) ? 'read' : 'propose')) this.#sendTraced(key, bytes, kind, to, context, options);
    else this.#enqueue(key, bytes, kind, to, context, options);
  }

  /** `builtFor` is the shard count that was known when a call that has waited was made. */
  #enqueue<C>(
    key: string,
    given: Uint8Array,
    kind: CallKind,
    to: Receiver<C>,
    context: C,
    options?: ReadOptions,
    builtFor?: number,
  ): void {
    try {
      checkPayload(given);
      const [isQuery, isValue] = [isQueryKind(kind), kind !== 'query' && kind !== 'command'];
      const { routing, generation } = this.#transport;
      const isFormOpen = routing?.isKvBeside === true && !this.#transport.knowsForm;
      const needsForm = isFormOpen && isValue;
      const isUnrouted = routing === undefined || this.#routingWaiters.size > 0 || needsForm;
      if (isUnrouted || (!isQuery && this.#order.mustWait(generation))) {
        const [copy, limits] = [new Uint8Array(given), this.#limits(options)];
        const shards = builtFor ?? this.#transport.lastShards;
        const resend = () =>
          this.#enqueue(key, copy, kind, to, context, { ...options, ...optionsWithin(limits) }, shards);
        // A call that only waits its turn asks for the form too. It would otherwise wake the earlier calls in a loop.
        if (isUnrouted) this.#awaitRouting(limits, resend, (error) => to.fail(context, error), isFormOpen);
        else this.#order.delay(limits, resend, (error) => to.fail(context, error));
        return;
      }
      const bytes = isValue ? this.#payloadOf(key, given, kind, routing) : given;
      const moved = builtFor === undefined || builtFor === routing.shards ? undefined : kvPart(bytes, routing);
      if (moved !== undefined) checkReroute(moved, key, routing);
      const mode = isQuery ? readMode(options?.consistency) : 'write';
      const overtakes = isUrgent(options) && (this.protocol !== 'http' || this.#renewals < HTTP_RENEWALS_MAX);
      const delivery = isQuery ? queryDeliveryOf(options) : overtakes ? 'urgent' : deliveryOf(bytes, routing);
      const payload = delivery === 'run' && routing.isKvBeside === true ? bytes.subarray(SIDECAR_PREFIX_BYTES) : bytes;
      const timeoutMs = checkTimeout(options?.timeout ?? this.timeoutMs);
      const signal = checkSignal(options?.signal);
      const batch = this.#batcher.batchFor(this.#targetOf(key, routing), mode, delivery, payload, timeoutMs, signal);
      batch.add(key, payload, to, context);
      batch.noteSignal(options?.timeout);
      if (mode === 'write') batch.serials.push(this.#order.begin(generation));
      if (delivery === 'urgent') this.#renewals += 1;
    } catch (error) {
      to.fail(context, error);
    }
  }

  /** Without a user's machine, the values are the commands and queries of `kv`. */
  #payloadOf(key: string, given: Uint8Array, kind: CallKind, routing: Routing): Uint8Array {
    if (routing.isKvBeside !== true) {
      if (kind === 'valueCommand') checkNamedKey(key, given, routing);
      return given;
    }
    const { isStoreBacked, isPartitioned } = routing;
    const machine = this.#transport.machine ?? { kind: isStoreBacked && 'store', codec: null, isPartitioned };
    if (kind !== 'valueRequest') return payloadOfValue(machine, key, given);
    return Buffer.concat([given.subarray(0, REQUEST_HEADER_BYTES), payloadOfValue(machine, key, withoutId(given))]);
  }

  #targetOf(key: string, routing: Routing): Target {
    const shard = shardOf(key, routing);
    const known = this.#targets[shard];
    if (known?.routing === routing) return known;
    // A shard that has gained a machine keeps its target, and with it the queue that orders its writes.
    const { generation } = this.#transport;
    const hasGainedMachine = known?.generation === generation && known.routing.isKvBeside !== routing.isKvBeside;
    if (hasGainedMachine) known.routing = routing;
    else this.#targets[shard] = { routing, generation, shard, key: keysOfShards(routing)[shard] };
    return this.#targets[shard];
  }

  #sendBatch(batch: Batch): void {
    const { target, mode } = batch;
    if (batch.delivery === 'urgent') {
      void this.#transport.renew(target, batch.payloads, batch).then((results) => {
        this.#renewals -= results.length;
        for (const [i, result] of results.entries()) this.#settle(batch, i, result);
      });
      return;
    }
    const queues = this.#queues.get(target) ?? {};
    this.#queues.set(target, queues);
    // The long downloads of watches and subscriptions say nothing about the time that other reads need.
    const name = batch.delivery === 'persistent' ? `persistent ${mode}` : mode;
    queues[name] ??=
      mode === 'write'
        ? new WriteQueue(this.#transport, target, this.#settle)
        : new ReadQueue(this.#transport, this.#settle);
    queues[name].add(batch);
  }

  readonly #settle = (batch: Batch, i: number, result: Result): void => {
    const isWrite = batch.mode === 'write';
    const isStale = this.#transport.routing === undefined || this.#transport.generation !== batch.target.generation;
    if (isWrite && !(result instanceof Uint8Array) && result.code === 'ERR_SYNOD_STATE_FULL')
      this.#refuse(batch, i, result);
    else if (result instanceof Uint8Array || result.code !== 'ERR_SYNOD_CROSS_SHARD' || !isStale)
      batch.settle(i, result);
    else {
      const reroute = (): void => this.#reroute(result, batch, i);
      if (isWrite) this.#order.delay(batch, reroute, (error) => batch.settle(i, error as SynodError), batch.serials[i]);
      else reroute();
    }
    if (isWrite) this.#order.end();
  };

  /** A full state refuses a whole run for one new write, so a write of the store that has an id may yet be a repetition. */
  #refuse(batch: Batch, i: number, refusal: SynodError): void {
    const lookup = batch.delivery === 'run' ? lookupOf(batch.payloads[i], false) : undefined;
    if (lookup === undefined) {
      batch.settle(i, refusal);
      return;
    }
    const receiver: Receiver<undefined> = {
      reply: (_, bytes, at, length) =>
        batch.settle(i, isRepetition(bytes, at) ? bytes.subarray(at, at + length) : refusal),
      fail: (_, error) => batch.settle(i, error as SynodError),
    };
    const options = { ...optionsWithin(batch), consistency: 'linearizable' } as const;
    this.#enqueue(batch.keys[i], withMark(batch.target, lookup), 'query', receiver, undefined, options);
  }

  /**
   * If a call was rejected because the cluster's shard count has changed, sends the call again to the key's new shard.
   * Otherwise fails it with `error`.
   */
  #reroute(error: SynodError, batch: Batch, i: number): void {
    const { mode, target, keys, payloads, receivers, contexts } = batch;
    const bytes = batch.delivery === 'run' ? withMark(target, payloads[i]) : payloads[i];
    const resend = (routing: Routing): void => {
      const kv = routing.shards === target.routing.shards ? undefined : kvPart(bytes, routing);
      const isMoved =
        this.#transport.generation !== target.generation && (kv === undefined || canReroute(kv, keys[i], routing));
      if (!isMoved) batch.settle(i, error);
      else if (mode === 'write') this.#send(keys[i], bytes, 'command', receivers[i], contexts[i], optionsWithin(batch));
      else this.sendQuery(keys[i], bytes, receivers[i], contexts[i], { ...optionsWithin(batch), consistency: mode });
    };
    const { routing } = this.#transport;
    if (performance.now() >= batch.deadline) batch.settle(i, timedOutUnsent());
    else if (routing !== undefined) resend(routing);
    else this.#awaitRouting(batch, resend, (failure) => batch.settle(i, failure as SynodError));
  }

  /**
   * Used by watches. Resolves when the shard's revision may be above `after`, or when `signal` is aborted.
   * @internal
   */
  async moved(shard: number, after: number, signal: AbortSignal): Promise<void> {
    if (!(await this.#transport.watch(shard, after, signal))) await this.#poller.wait(shard, after, signal);
  }

  /** @internal Used by subscriptions. */
  deployment(): number {
    return this.#transport.deployment();
  }

  async #poll(after: string, signal: AbortSignal): Promise<Record<string, number>> {
    const request = { method: 'GET', kind: 'read', signal, isSinglePass: true, timeoutMs: TIMEOUT_MS } as const;
    const parameters = { after, timeout: LONG_POLL_MS };
    const answer = await this.#http
      .send({ ...request, path: '/news', parameters, holdMs: LONG_POLL_MS })
      .catch((error: unknown) => {
        if (!signal.aborted) this.#transport.noteHttpFailure();
        throw error;
      });
    const revisions = parse<Record<string, number>>(answer);
    // The long poll reported no changes, but a node that is partitioned or was removed from the cluster would answer
    // the same. Probe the nodes' readiness, so that the next poll goes to a healthy node.
    if (Object.keys(revisions).length === 0) await this.#http.findReadyNode();
    return revisions;
  }

  /**
   * Opens a session for numbered commands of any state machine. Each command number takes effect once, even if the
   * request is repeated at another node.
   *
   * @category Advanced
   */
  machineSession(options?: SessionOptions): Promise<MachineSession> {
    const ofValues = this.#values.inSession(options ?? {});
    return this.sessionWith(options ?? {}, (command, callOptions, send) =>
      ArrayBuffer.isView(command)
        ? send(command as Uint8Array, callOptions, false)
        : ofValues(command, callOptions, send),
    ) as Promise<MachineSession>;
  }

  /** @internal Opens a session whose commands pass through `call`. */
  sessionWith(options: SessionOptions, call: SessionCall): Promise<MachineSession<unknown, unknown>> {
    const post: Post = async (path, parameters, body, callOptions) => {
      checkPayload(body);
      const limits = remaining(this.#limits(callOptions));
      return this.#http.send({
        method: 'POST',
        // Treat opening or resuming a session as a read. It applies no user command, so a failure need not be reported
        // as ERR_SYNOD_OUTCOME_UNKNOWN.
        kind: path === '/session' ? 'read' : 'idempotent',
        path,
        parameters,
        // The caller may reuse its buffer before the request is sent or repeated.
        body: new Uint8Array(body),
        passesTimeout: true,
        ...limits,
      });
    };
    return openMachineSession(post, options, call);
  }

  /**
   * Runs a query in the shard of `key`. A read with `session` consistency is made linearizable, because even
   * through one URL it may reach a node that has not yet applied this client's writes.
   */
  async read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array> {
    checkOptionNames('read', options, OPTION_NAMES.read);
    if (!ArrayBuffer.isView(query)) return this.#values.read(key, query, options) as Promise<never>;
    return callQuery(this.#ofValues, key, query, BYTES_RECEIVER, options);
  }

  /**
   * Lists the busiest and the largest keys or partitions, as `topKeys` of a node does. The reads are those that the nodes
   * of `url` serve.
   */
  topKeys(options?: TopKeysOptions): Promise<TopKeys> {
    return remoteTopKeys(this.#http, options);
  }

  /** @internal Serves `openClient<typeof machine>`, whose type declares this call. */
  subscribe(key: string, query: unknown, options?: SubscribeOptions): Subscription<unknown> {
    return this.#values.subscribe(key, query, options);
  }

  /** @internal Like `subscribe`. */
  index(name: string): Index {
    return this.#values.index(name);
  }

  /** @internal Like `subscribe`. */
  proposeAtomic(entries: Iterable<readonly [string, unknown]>, options?: CommandOptions): Promise<unknown> {
    return this.#values.proposeAtomic(entries, options);
  }

  /** @internal Like `subscribe`. */
  readAtomic(entries: Iterable<readonly [string, unknown]>, options?: ReadOptions): Promise<unknown> {
    return this.#values.readAtomic(entries, options);
  }

  /** @internal Like `subscribe`. */
  describe(key: string, options?: CallOptions): Promise<unknown> {
    return this.#values.describe(key, options);
  }

  /** @internal Like `subscribe`. */
  dropPartition(name: string, options?: CallOptions): Promise<boolean> {
    return dropRemotely(this.#partitions, name, options);
  }

  /** @internal Like `subscribe`. */
  restorePartition(name: string, file: string, options?: CallOptions): Promise<unknown> {
    return restoreRemotely(this.#partitions, name, file, options);
  }

  get #partitions(): PartitionCaller {
    return { host: this, http: this.#http, limitsOf: (options) => this.#limits(options) };
  }

  /** @internal Asks a node about the user's machine. Resolves with undefined if the cluster runs only the kv machine. */
  async machineStatus(options?: CallOptions): Promise<MachineStatus | undefined> {
    const limits = this.#limits(options);
    const routing = this.#transport.routing ?? (await this.#fetchRouting(limits));
    if (routing.isKvBeside === false) return undefined;
    return this.#transport.machine ?? this.#transport.askMachine(limits);
  }

  #limits(options?: CallOptions): Limits {
    const timeoutMs = checkTimeout(options?.timeout ?? this.timeoutMs);
    return { deadline: performance.now() + timeoutMs, signal: checkSignal(options?.signal) };
  }

  /** Ends all calls, watches and connections. A write that was already sent rejects with an unknown outcome. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#transport.close();
  }

  /** Calls `close()`, so that `await using` closes the client at the end of its block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

function deliveryOf(command: Uint8Array, routing: Routing): Delivery {
  const kv = kvPart(command, routing);
  if (kv === undefined) return isRequest(command) ? 'repeatable' : 'once';
  return kv[0] === KV_RUN ? 'repeatable' : 'run';
}

const queryDeliveryOf = (options?: ReadOptions): Delivery => (isPersistent(options) ? 'persistent' : 'repeatable');

/**
 * Checks that the key inside a kv command belongs to the shard of `key`, because the node does not check this inside a
 * run. Otherwise the command would be applied in a shard where no reader looks for that key.
 */
function checkNamedKey(key: string, command: Uint8Array, routing: Routing): void {
  const named = keyOfKvCommand(command);
  if (named === undefined || shardOf(named, routing) === shardOf(key, routing)) return;
  const keys = `${JSON.stringify(named)}, which is not in the shard of ${JSON.stringify(key)}`;
  throw new SynodError('ERR_SYNOD_KEY', `The command names the key ${keys}. Pass the same key to both.`);
}

function readMode(consistency: ReadOptions['consistency'] = 'linearizable'): NonNullable<ReadOptions['consistency']> {
  if (RUN_MODES.indexOf(consistency) >= 1) return consistency === 'session' ? 'linearizable' : consistency;
  const message = `Invalid consistency: expected one of ${RUN_MODES.slice(1).join(', ')}, got ${String(consistency)}.`;
  throw new SynodError('ERR_SYNOD_CONFIG', message);
}

/** A client for a `defineMachine` machine, whose calls take and return that machine's values. */
export type TypedClient<Command, Query, Reply, Answer = Reply> = Omit<
  Client,
  | 'propose'
  | 'proposeMany'
  | 'read'
  | 'subscribe'
  | 'index'
  | 'proposeAtomic'
  | 'readAtomic'
  | 'machineSession'
  | keyof EntityCalls
> &
  EntityCalls &
  MachineCalls<Command, Query, Reply, Answer> &
  AtomicCalls<{ '': ClientMachine<Command, Query, Reply, Answer> }> &
  SubscribeCall<Query, Answer> & {
    /**
     * Opens or resumes a session for numbered commands. If the machine keeps its state in the kv store (`state:
     * 'store'`), resuming needs the session's `key` as well as its `token`.
     *
     * @category Advanced
     */
    machineSession(options?: SessionOptions): Promise<MachineSession<Command, AnyReply<Reply>>>;
    /** The underlying untyped client, whose commands and replies are raw bytes. */
    readonly inBytes: Client;
  };

/**
 * The client type for a machine. `M` is the type of a `defineMachine` result, or of a module whose default export is
 * such a result.
 */
export type ClientOf<M> = M extends { default: infer Default }
  ? ClientOf<Default>
  : M extends { '~kinds': infer Kinds }
    ? Omit<TypedClient<unknown, unknown, unknown>, 'inBytes' | keyof KindCalls<Kinds> | keyof AtomicCalls<Kinds>> &
        KindCalls<CalledKinds<M>> &
        IndexCall<CalledKinds<M>, FirstParts<M>> &
        AtomicCalls<CalledKinds<M>>
    : M extends ClientMachine<infer Command, infer Query, infer Reply, infer Answer>
      ? Omit<TypedClient<Command, Query, Reply, Answer>, 'inBytes'> & IndexCall<KindsOf<M>>
      : Client;

/**
 * Opens a handle on a cluster that runs in other processes. It connects at the first call. With `machine`, the result
 * of `defineMachine` that the nodes run, `propose` and `read` work with that machine's values instead of bytes.
 * `openClient<typeof machine>` does the same without loading the machine, if its codec is `json` or `structured`.
 *
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if an option is invalid.
 * @example
 * await using client = openClient({ url: 'http://127.0.0.1:7201,http://127.0.0.1:7202' });
 * await kv(client).put('greeting', 'hello');
 */
export function openClient<M extends { '~kinds': object } | { '~declared'?: object; definition: object }>(
  options: ClientOptions & { machine: M },
): ClientOf<M> & {
  /** The underlying untyped client, whose commands and replies are raw bytes. */
  readonly inBytes: Client;
};
export function openClient<Command, Query, Reply, Answer = Reply>(
  options: ClientOptions & { machine: ClientMachine<Command, Query, Reply, Answer> },
): TypedClient<Command, Query, Reply, Answer>;
export function openClient<M = unknown>(options: ClientOptions & { machine?: M }): ClientOf<M>;
export function openClient(options: ClientOptions & { machine?: { definition: object } }): unknown {
  const client = new Client(options);
  return options.machine === undefined ? client : typedClient(client, options.machine);
}
