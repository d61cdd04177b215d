/**
 * The base class of every handle through which an application thread proposes commands and runs queries. It is extended
 * for the thread that opened the engine (engine.ts) and for other threads (thread-handle.ts).
 *
 *   propose, read ─▶ Proposals ─▶ lane ─▶ worker (chosen by the router) ─▶ completion ring ─▶ receiver
 */
import { EventEmitter } from 'node:events';
import { proposeMany } from '../api/batch.ts';
import { BYTES_RECEIVER, callCommand, callQuery, type Receiver } from '../api/calls.ts';
import { limitsOf, optionsWithin } from '../api/deadline.ts';
import type { EngineEvents } from '../api/events.ts';
import type { CommandOptions, LaneOptions, ProposeOptions, ReadOptions, SessionOptions } from '../api/options.ts';
import { type Routing, SESSION_KEY, shardOf } from '../api/routing.ts';
import type { CallStatus } from '../api/status.ts';
import { SynodError } from '../base/errors.ts';
import { KV_COMMAND_BYTES_MAX } from '../base/limits.ts';
import type { GroupId } from '../base/types.ts';
import { proposeBytes, refuseUnknownOption } from '../client/machine-call.ts';
import { watchOf } from '../client/store/open.ts';
import type { Store } from '../client/store/types.ts';
import type { EngineConfig } from '../config/types.ts';
import { ApplySignals } from '../coordinator/calls/apply-signals.ts';
import { CompletionLoop, type SequentialSpin } from '../coordinator/calls/completion-loop.ts';
import { closed, publishedBefore, unknown } from '../coordinator/calls/errors.ts';
import type { HandleParts } from '../coordinator/calls/handle-parts.ts';
import { Lane, type LaneHost } from '../coordinator/calls/lane.ts';
import type { LaneClient } from '../coordinator/calls/lane-client.ts';
import { LaneRegistry } from '../coordinator/calls/lane-registry.ts';
import { publishLifecycle } from '../coordinator/calls/lifecycle-events.ts';
import { LocalReads } from '../coordinator/calls/local-reads.ts';
import { Proposals } from '../coordinator/calls/proposals.ts';
import { Router } from '../coordinator/calls/router.ts';
import { parseToken, Session, type SessionHost, sessionToken } from '../coordinator/calls/session.ts';
import { CallTracer, isTraced } from '../coordinator/calls/tracing.ts';
import { invalidOption, laneKindOf, resolveTimeout, validatePayload } from '../coordinator/calls/validate.ts';
import { isWhole, type Topology, workerOfGroup } from '../coordinator/workers/topology.ts';
import { startsWithMark } from '../machine/kv/protocol/sidecar-mark.ts';
import { lacksKey, type MachineForm, withKey } from '../machine/kv/protocol/with-key.ts';
import { loadNative } from '../platform/addon/binding.ts';
import { Spinner } from '../platform/addon/spinning-waker.ts';
import { AtomicsWaker, type Doorbell, LocalSleeper, Sleeper } from '../rings/doorbell.ts';
import { DOORBELL_ASLEEP, LANE_READS_STALE, LANE_WRITES } from '../rings/layout.ts';
import { GroupDoorbell } from '../rings/wakeup-bitmap.ts';
import { mintId } from '../storage/datadir/files.ts';

/**
 * How long `close` waits for the shards to apply the commands that end this handle's sessions. A session that has not
 * ended by then expires later.
 */
const ENDING_MS = 500;
/**
 * A calling thread busy-waits this many times as long as a worker does, because it waits for a whole write, whereas a
 * worker waits for only one step of the write.
 */
const CALLER_SPIN_FACTOR = 2;

/** `tryPropose` has no options. It tolerates those that do not change a command's effect, as earlier releases did. */
function refuseTryOptions(options: object): SynodError | undefined {
  const [name, value] =
    Object.entries(options).find(
      ([name, value]) => value !== undefined && !['timeout', 'signal', 'consistency'].includes(name),
    ) ?? [];
  return name === undefined ? undefined : invalidOption(name, value, 'none, because only propose takes options');
}

/** The state of a worker thread that a handle needs in order to route calls to the worker and to wake it. */
export interface WorkerView {
  readonly isUp: boolean;
  readonly epoch: number;
  readonly doorbell: Doorbell;
  /** The worker's shared-memory control block, viewed as 32-bit integers. */
  readonly words: Int32Array;
}

/**
 * The type parameter `_Router` is unused. It is kept so that code written for Synod's first release, which passes a
 * type argument, still compiles.
 */
export abstract class Handle<_Router = unknown> extends EventEmitter<EngineEvents> implements LaneHost, SessionHost {
  protected readonly topology: Topology;
  protected readonly router: Router;
  protected readonly lanes: LaneRegistry;
  protected readonly completionLoop: CompletionLoop;
  /** @internal Wakes this handle's key watches when a shard has applied new commands. */
  readonly applySignals: ApplySignals;
  /** Set for a `defineMachine` machine. */
  protected machineForm: MachineForm | undefined;
  readonly #config: EngineConfig;
  readonly #routing: Routing;
  /**
   * The pending calls of each lane, indexed by the lane's kind (writes, or reads of
   * one consistency) and then by group.
   */
  readonly #tables: readonly (Proposals | undefined)[][] = Array.from({ length: LANE_READS_STALE + 1 }, () => []);
  readonly #active = new Set<Proposals>();
  /**
   * The lanes that have been used recently. Only these lanes are polled for replies,
   * because there may be thousands of idle lanes.
   */
  readonly #polled = new Set<Proposals>();
  readonly #calls: CallTracer;
  readonly #localReads: LocalReads | undefined;
  readonly #closeController = new AbortController();
  /** Sends the commands that a store has collected for this handle. */
  #flush: (() => void) | undefined;
  #closing: Promise<void> | undefined;
  #closeDeadline: number | undefined;

  constructor({
    config,
    topology,
    routing,
    status,
    changeCounter,
    clientDoorbell,
    laneCounts,
    runsWorkers,
  }: HandleParts) {
    super();
    this.#config = config;
    this.topology = topology;
    this.#routing = routing;
    this.#calls = new CallTracer(routing.isKvBeside);
    this.applySignals = new ApplySignals(status);
    const { binding } = loadNative(config.machine === 'kv' && !routing.isKvBeside ? config.native : 'off');
    this.#localReads = binding && new LocalReads(binding, status, isWhole(topology));
    this.router = new Router(
      { status, clientDoorbell: changeCounter },
      {
        onLeader: (shard, replica) => this.tell('leader', { shard, replica, node: topology.nodeIds[replica] ?? 0 }),
        onGroupError: (shard, replica, error) => this.onGroupError(shard, replica, error),
        onRemoved: (shard) => setImmediate(() => this.#failShard(shard)),
        slot: (replica, group) => this.slot(replica, group),
      },
      topology,
    );
    this.lanes = new LaneRegistry(
      config,
      this.router,
      {
        bellsOf: (group) =>
          this.topology.hosted.map((_, replica) => {
            const { words, doorbell } = this.slot(replica, group);
            return new GroupDoorbell(words, group, doorbell);
          }),
        announce: (lane, isKept) => this.announceLane(lane, isKept),
        withdraw: (laneId, group) => this.withdrawLane(laneId, group),
      },
      laneCounts,
    );
    this.completionLoop = new CompletionLoop(
      new (runsWorkers === true ? LocalSleeper : Sleeper)(clientDoorbell, 0, new AtomicsWaker(clientDoorbell)),
      () => this.#turn(),
      () => this.#dropIdleLanes(),
      this.#sequentialSpin(clientDoorbell),
    );
  }

  #sequentialSpin(doorbell: SharedArrayBuffer): SequentialSpin | undefined {
    const { binding } = loadNative(this.#config.spinUs === 0 ? 'off' : this.#config.native);
    if (binding === undefined) return undefined;
    // The addon keeps a pointer to the doorbell's shared memory. That memory cannot be garbage collected meanwhile,
    // because the completion loop's `Sleeper` holds a reference to it.
    const id = binding.attach(new Uint8Array(doorbell), true);
    const spinner = new Spinner(binding, id, CALLER_SPIN_FACTOR * this.#config.spinUs);
    return { inFlight: () => this.inFlight, spin: () => spinner.spin(0, DOORBELL_ASLEEP) };
  }

  protected abstract slot(replica: number, group: GroupId): WorkerView;

  /**
   * Tells the workers about a new lane. `isKept` is true if the lane's session
   * must stay open after this handle closes.
   */
  protected abstract announceLane(lane: LaneClient, isKept: boolean): void;

  protected abstract withdrawLane(laneId: number, group: GroupId): void;

  // --- commands -----------------------------------------------------------------------------------------------------

  /**
   * Replicates a command and applies it to the state machine of the shard that owns `key`. Commands from one handle to
   * one shard are applied in the order of the calls. If the lane is full, the call waits for capacity.
   *
   * @param key Selects the shard. A `defineMachine` machine gets it as `context.key`.
   * @param command At most `payloadBytesMax` bytes. They are copied, so the buffer can be reused at once.
   * @param options `timeout` in milliseconds (default: the `timeoutMs` setting), an abort `signal`, and an `id` that
   * makes the command safe to repeat.
   * @returns The machine's reply, once the command is durable on a majority and has been applied.
   * @throws {SynodError} `ERR_SYNOD_TIMEOUT`, `ERR_SYNOD_ABORTED`, `ERR_SYNOD_FULL`: the command was not applied, and
   * retrying is safe.
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: the command may have been applied, or may be applied later.
   * @example
   * const reply = await cluster.propose('visits', kv.increment('visits'), { timeout: 2000 });
   */
  propose(key: string, command: Uint8Array, options?: CommandOptions): Promise<Uint8Array> {
    if (options !== undefined) return proposeBytes(this, key, command, options);
    return callCommand(this, key, command, BYTES_RECEIVER);
  }

  /**
   * Proposes many commands with one promise, which costs less than a `propose` for each. The batch is not atomic.
   * Commands for the same shard are applied in the order of the entries.
   *
   * @param entries Pairs of a key and a command. More than 4,096 are sent in parts; do not change their bytes meanwhile.
   * @param options `timeout` in milliseconds and an abort `signal`, both for the whole batch.
   * @returns The replies, in the order of the entries.
   * @throws {BatchError} At least one entry failed. `error.results` has the reply or the error of each entry.
   * @example
   * const replies = await cluster.proposeMany(names.map((name) => [name, kv.increment(name)]));
   */
  proposeMany(
    entries: Iterable<readonly [key: string, command: Uint8Array]>,
    options?: ProposeOptions,
  ): Promise<Uint8Array[]> {
    return proposeMany(this, entries, options);
  }

  /**
   * Like `propose`, but does not wait if the lane cannot take the command now. It takes no `id`.
   *
   * @returns A promise of the reply, or undefined if the lane is full or its session is still opening. In that case the
   * command has not been sent.
   */
  tryPropose(key: string, command: Uint8Array): Promise<Uint8Array> | undefined;
  tryPropose(key: string, command: Uint8Array, options?: CommandOptions): Promise<Uint8Array> | undefined {
    const invalid = typeof options === 'object' && options !== null ? refuseTryOptions(options) : undefined;
    if (invalid !== undefined) return Promise.reject(invalid);
    this.#flushCollected();
    const proposals = this.#proposalsOf(LANE_WRITES, key, command);
    if (!(proposals instanceof Proposals)) return Promise.reject(proposals);
    return proposals.tryPropose(lacksKey(this.machineForm, command) ? withKey(key, command) : command);
  }

  /**
   * Runs a query on the state machine of the shard that owns `key`. Queries are not written to the log.
   *
   * @param key Selects the shard. A `defineMachine` machine gets it as `context.key`.
   * @param query At most `payloadBytesMax` bytes. They are copied, so the buffer can be reused at once.
   * @param options `consistency`, `timeout` in milliseconds and an abort `signal`. The default, `'linearizable'`,
   * reflects every write that was acknowledged before the call.
   * @returns The machine's answer.
   * @throws {SynodError} `ERR_SYNOD_TIMEOUT`, `ERR_SYNOD_ABORTED`: there was no answer. A read is always safe to retry.
   * @throws {SynodError} `ERR_SYNOD_MACHINE_FAILED`: the machine's `query` threw.
   * @example
   * const answer = await cluster.read('visits', kv.get('visits'), { consistency: 'lease' });
   */
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array> {
    const unknownOption = refuseUnknownOption('read', options);
    if (unknownOption !== undefined) return Promise.reject(unknownOption);
    return callQuery(this, key, query, BYTES_RECEIVER, options);
  }

  /** @internal Like `propose`, but passes the outcome to `receiver` instead of creating a promise; see `Sender`. */
  sendCommand<C>(key: string, command: Uint8Array, receiver: Receiver<C>, context: C, options?: ProposeOptions): void {
    this.#flushCollected();
    this.#send(LANE_WRITES, key, command, receiver, context, options);
  }

  /** @internal Calls `flush` once, before the next command or `close`, so that collected puts keep their place. */
  beforeNextCommand(flush: () => void): void {
    if (this.#flush !== flush) this.#flushCollected();
    this.#flush = flush;
  }

  #flushCollected(): void {
    const flush = this.#flush;
    this.#flush = undefined;
    flush?.();
  }

  /** @internal The largest pack of puts. It is 0 while calls are traced, because a trace describes one call. */
  get packBytesMax(): number {
    return isTraced('propose') || this.isClosing ? 0 : this.#config.payloadBytesMax;
  }

  /** @internal The default timeout of a call. 0 means none. */
  get timeoutMs(): number {
    return this.#config.timeoutMs;
  }

  /** @internal Aborted when `close` is called. */
  get closeSignal(): AbortSignal {
    return this.#closeController.signal;
  }

  /** @internal Like `read`, but passes the outcome to `receiver` instead of creating a promise; see `Sender`. */
  sendQuery<C>(key: string, query: Uint8Array, receiver: Receiver<C>, context: C, options?: ReadOptions): void {
    let kind: number;
    try {
      kind = laneKindOf(options?.consistency);
    } catch (error) {
      receiver.fail(context, error);
      return;
    }
    this.#send(kind, key, query, receiver, context, options);
  }

  #send<C>(kind: number, key: string, bytes: Uint8Array, to: Receiver<C>, context: C, options?: ProposeOptions): void {
    const command = kind === LANE_WRITES ? bytes : undefined;
    const held = this.holdCall(key, command, options);
    if (held !== undefined) {
      this.#sendAfter(held, kind, key, bytes, to, context, options);
      return;
    }
    const proposals = this.#proposalsOf(kind, key, command);
    if (!(proposals instanceof Proposals)) {
      to.fail(context, proposals);
      return;
    }
    const payload = lacksKey(this.machineForm, bytes) ? withKey(key, bytes) : bytes;
    if (kind === LANE_WRITES) this.#calls.send('propose', proposals, payload, to, context, options);
    else this.#calls.send('read', this.#localReads?.calleeFor(proposals) ?? proposals, payload, to, context, options);
  }

  #sendAfter<C>(
    held: Promise<unknown>,
    kind: number,
    key: string,
    bytes: Uint8Array,
    to: Receiver<C>,
    context: C,
    options?: ProposeOptions,
  ): void {
    // The payload is copied, because the caller may reuse its buffer while the call waits. An invalid payload is passed
    // on unchanged and rejected later.
    const copy = validatePayload(bytes, Number.POSITIVE_INFINITY) === undefined ? new Uint8Array(bytes) : bytes;
    const limits = limitsOf(options, resolveTimeout(this.#config.timeoutMs));
    const rest = () => ((options?.timeout ?? 1) > 0 ? { ...options, ...optionsWithin(limits) } : options);
    held.then(
      () => this.#send(kind, key, copy, to, context, rest()),
      (error) => to.fail(context, error),
    );
  }

  /**
   * Returns a promise if the call must wait before it is sent, for example at a new node that has not yet agreed with
   * its peers on how keys map to shards.
   */
  protected holdCall(_key: string, _command?: Uint8Array, _options?: ProposeOptions): Promise<void> | undefined {
    return undefined;
  }

  /** Watches keys for changes. It is a shorthand for `kv(cluster).watch(…)`, and reports values as strings. */
  get watch(): Store['watch'] {
    return watchOf(this);
  }

  /**
   * Opens a lane, a low-level shared-memory channel to the shard of `key` that needs no promise per command. Close it
   * when you are done.
   *
   * @param options `reads` opens a lane of queries with that consistency instead of a lane of commands.
   * @throws {SynodError} `ERR_SYNOD_FULL`: the shard has the maximum number of lanes.
   * @throws {SynodError} `ERR_SYNOD_CLOSED`: the handle is closed.
   */
  lane(key: string, options?: LaneOptions): Lane {
    if (this.#closing !== undefined) throw closed();
    const kind = options?.reads === undefined ? LANE_WRITES : laneKindOf(options.reads);
    return new Lane(this.lanes.make(this.shardOf(key), kind), this);
  }

  /**
   * Opens or resumes a session, whose commands are applied exactly once and in order across restarts of this process.
   *
   * @param options `key` selects the shard of a new session, and `token` resumes an earlier one. `timeout` is in
   * milliseconds (default: the `timeoutMs` setting).
   * @throws {SynodError} `ERR_SYNOD_SESSION_EXPIRED`: the session of `token` has expired or was closed.
   * @throws {SynodError} `ERR_SYNOD_TIMEOUT`, `ERR_SYNOD_SESSIONS_FULL`: the session was not opened. Retrying is safe.
   * @example
   * const session = await cluster.session({ token });
   * for (const command of commands.slice(session.lastApplied)) await session.propose(command);
   */
  async session({ key = SESSION_KEY, token, timeout }: SessionOptions = {}): Promise<Session> {
    if (this.#closing !== undefined) throw closed();
    const timeLimitMs = resolveTimeout(timeout ?? this.#config.timeoutMs);
    const isNew = token === undefined;
    const place = isNew ? { shard: this.shardOf(key), nonce: mintId() } : parseToken(token, this.#config.shards);
    const lane = this.lanes.makeKept(place.shard, place.nonce, isNew ? place.nonce : mintId());
    return new Session(sessionToken(place.shard, place.nonce), this.#attach(lane), this).opened(timeLimitMs);
  }

  /** @internal */
  closeSession(proposals: Proposals, isOver: boolean): void {
    this.#active.delete(proposals);
    this.#polled.delete(proposals);
    proposals.fail(unknown('session'), closed());
    if (isOver) this.closeLane(proposals.lane);
    else this.lanes.remove(proposals.lane);
  }

  /**
   * How keys map to shards. This is a promise until a new node has learned from its peers the mapping.
   * @internal
   */
  get routing(): Routing | Promise<Routing> {
    return this.#routing;
  }

  /** Returns the shard that owns `key`. */
  shardOf(key: string): number {
    return shardOf(key, this.#routing);
  }

  /** @internal Returns the index of the worker that hosts `shard` in each local replica. */
  workerOf(shard: number): number {
    return workerOfGroup(shard, this.topology);
  }

  /**
   * Returns the object that sends calls of this `kind` to the shard of `key`, creating it if necessary. If the call
   * must be rejected, returns the error instead.
   */
  #proposalsOf(kind: number, key: string, command?: Uint8Array): Proposals | SynodError {
    if (this.#closing !== undefined) return closed();
    try {
      const group = this.shardOf(key);
      if ((command?.length ?? 0) > KV_COMMAND_BYTES_MAX) this.#checkReadable(command as Uint8Array);
      const tooNew = command === undefined ? undefined : this.versionRefusalOf(command);
      const refusal = tooNew ?? this.router.refusalFor(group, kind, command);
      if (refusal !== undefined) return refusal;
      const proposals = this.#tables[kind]?.[group];
      // An idle lane is not polled for replies, so its session may have ended unnoticed. Poll it once before using it.
      if (proposals?.isIdle) proposals.poll();
      if (proposals !== undefined && !proposals.isOver) return proposals;
      if (proposals !== undefined) this.#discard(proposals);
      return this.#open(kind, group);
    } catch (error) {
      return error as SynodError;
    }
  }

  /** Rejects a kv command that fits `payloadBytesMax`, but whose value would not fit the reply to a read. */
  #checkReadable(command: Uint8Array): void {
    const isKv = this.#routing.isKvBeside ? startsWithMark(command) : this.#config.machine === 'kv';
    if (!isKv || command.length > this.#config.payloadBytesMax) return;
    throw new SynodError(
      'ERR_SYNOD_PAYLOAD_TOO_LARGE',
      `The command has ${command.length} bytes, and a kv command may have at most ${KV_COMMAND_BYTES_MAX}. Split the value.`,
    );
  }

  /** Drops a lane whose session ended or whose shard failed. The next call opens a new session. */
  #discard(proposals: Proposals): void {
    this.#active.delete(proposals);
    this.#polled.delete(proposals);
    this.closeLane(proposals.lane);
  }

  #open(kind: number, group: GroupId): Proposals {
    const proposals = this.#attach(this.lanes.make(group, kind));
    (this.#tables[kind] as Proposals[])[group] = proposals;
    return proposals;
  }

  #attach(lane: LaneClient): Proposals {
    const refusal = (command?: Uint8Array) => {
      if (lane.isReads) return undefined;
      return command === undefined ? this.router.refusalOf(lane.shard) : this.growthRefusalOf(lane.shard, command);
    };
    const proposals = new Proposals(lane, this.#config.timeoutMs, this.#config.waitersMax, refusal);
    proposals.timeoutCause = () => this.timeoutCause(lane.shard);
    proposals.onUse = () => {
      this.#polled.add(proposals);
      this.completionLoop.useShortInterval();
    };
    proposals.onUse();
    this.#active.add(proposals);
    return proposals;
  }

  /** Returns a sentence that explains why calls to `shard` time out, if the cause is known. */
  protected timeoutCause(shard: number): string | undefined {
    if (this.router.leaderOf(shard) >= 0) return undefined;
    return 'The shard has no known leader: check that a majority of its replicas is running.';
  }

  protected get callStatus(): CallStatus {
    return { duration: this.#calls.durations };
  }

  /** @internal Closes a lane and ends its session. */
  closeLane(lane: LaneClient): void {
    this.lanes.end(lane);
  }

  /** @internal */
  failureOf(shard: number, kind?: number): SynodError | undefined {
    return this.#closing === undefined ? this.router.failureOf(shard, kind) : closed();
  }

  /** @internal */
  growthRefusalOf(shard: number, command?: Uint8Array): SynodError | undefined {
    return this.router.growthRefusalOf(shard, command);
  }

  /**
   * Returns an error if `command` must not be proposed yet, because a member that runs an earlier version would apply
   * it differently.
   * @internal
   */
  versionRefusalOf(_command: Uint8Array): SynodError | undefined {
    return undefined;
  }

  /** @internal */
  nextWake(): Promise<void> {
    return this.completionLoop.nextWake();
  }

  #turn(): number {
    let work = this.router.check();
    for (const proposals of this.#polled) work += proposals.poll();
    return work + this.lanes.poll();
  }

  /**
   * Stops polling the lanes that have no call in flight. Returns true if at least one lane still needs to be polled for
   * replies.
   */
  #dropIdleLanes(): boolean {
    for (const proposals of this.#polled) if (proposals.becomeIdle()) this.#polled.delete(proposals);
    return this.#polled.size > 0;
  }

  /**
   * Emits an event in a separate microtask, so that a listener that throws cannot interrupt the delivery of replies or
   * the restart of a worker.
   */
  protected tell<Name extends keyof EngineEvents>(event: Name, ...details: EngineEvents[Name]): void {
    // Wake the key watches so that they read again. After an event such as a leader change or a worker restart, a
    // different replica may serve the shard's reads.
    const { shard } = (details[0] ?? {}) as { shard?: number };
    if (shard === undefined) this.applySignals.interruptAll();
    else this.applySignals.interrupt(shard);
    publishLifecycle(event, details[0]);
    queueMicrotask(() => (this as EventEmitter).emit(event, ...details));
  }

  protected onGroupError(shard: number, replica: number, error: SynodError): void {
    this.tell('stopped', { shard, replica, error });
    const wouldBeFatal = error.code === 'ERR_SYNOD_NONDETERMINISTIC' || error.code === 'ERR_SYNOD_MACHINE_FAILED';
    if (this.router.failureOf(shard) !== undefined || wouldBeFatal) setImmediate(() => this.#failShard(shard));
  }

  /**
   * Handles the restart of a worker. The recorded errors of its shards are cleared, so that new errors are reported
   * again.
   */
  protected onRestart(replica: number, worker: number): void {
    for (let group = 0; group < this.#config.shards; group++)
      if (this.workerOf(group) === worker) this.router.forget(replica, group);
    this.completionLoop.useShortInterval();
    this.tell('restart', { replica, worker });
  }

  #failShard(shard: number): void {
    for (const one of this.#active) {
      const failure = one.lane.shard === shard ? this.router.failureOf(shard, one.lane.kind) : undefined;
      if (failure !== undefined) one.fail(one.lane.isReads ? failure : publishedBefore(failure), failure);
    }
  }

  protected get isClosing(): boolean {
    return this.#closing !== undefined;
  }

  /**
   * Rejects new calls, waits up to `closeTimeoutMs` for calls in flight, and then releases the handle. Commands that
   * are still unanswered reject with `ERR_SYNOD_OUTCOME_UNKNOWN`. Calling it again returns the same promise.
   */
  close(): Promise<void> {
    this.#flushCollected();
    this.#closing ??= this.leave();
    this.#closeController.abort(closed());
    this.applySignals.interruptAll();
    return this.#closing;
  }

  /** Calls `close()`, so that `await using` closes the handle at the end of its block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** Returns the time until which closing waits for calls in flight. The first call starts the `closeTimeoutMs`. */
  protected closeDeadline(): number {
    this.#closeDeadline ??= performance.now() + this.#config.closeTimeoutMs;
    return this.#closeDeadline;
  }

  /** Resolves when no call is in flight and the sessions of all lanes have ended, or after `closeTimeoutMs`. */
  protected async leave(): Promise<void> {
    const deadline = this.closeDeadline();
    while (this.inFlight > 0 && performance.now() < deadline) await this.completionLoop.nextWake();
    for (const proposals of this.#active)
      proposals.fail(proposals.lane.isReads ? closed() : unknown('handle'), closed());
    this.lanes.endAll();
    const last = Math.min(deadline, performance.now() + ENDING_MS);
    while (this.lanes.ending > 0 && performance.now() < last) await this.completionLoop.nextWake();
  }

  /** @internal The number of calls that wait for a reply. */
  get inFlight(): number {
    let count = 0;
    for (const proposals of this.#polled) count += proposals.pending;
    return count;
  }

  /**
   * Returns the median and p99 latency in milliseconds of a sample of calls since the previous invocation.
   * @internal
   */
  latencies(): { p50: number | null; p99: number | null } {
    return this.#calls.latencies();
  }
}
