/**
 * Reshards a node while its application keeps the handle. The node serves its present shards and watches the members'
 * wishes (wishes.ts). Once they agree, it gets ready (preparation.ts), pauses its callers and takes part in one attempt
 * (reshard-node.ts). Whatever the outcome, it then opens its directory again and gives the handle the new coordinator.
 *
 *   serve ─▶ wishes agree ─▶ get ready ─▶ pause ─▶ attempt ─▶ open the new shards, or else the old ones ─▶ serve
 */
import { machineLabel } from '../../api/machine-identity.ts';
import type { ReshardStatus } from '../../api/status/status.ts';
import { SynodError } from '../../base/errors.ts';
import { type NodeConfig, planLayout, type StoredLayout } from '../../config/index.ts';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import type { AboutCluster, ReshardNotice, ReshardWish } from '../../coordinator/membership/description.ts';
import type { MachineDeployment } from '../../coordinator/rollout/machine-deployment.ts';
import { definitionOf } from '../../machine/hosting/load.ts';
import { freeDeadBuffers } from '../../platform/memory/gc-pressure.ts';
import { mintId } from '../../storage/datadir/files.ts';
import type { HeldDirectory } from '../../storage/datadir/lock.ts';
import { isResharding } from '../../storage/datadir/node-generation.ts';
import { deleteRetiredFiles } from '../../storage/datadir/retired-files.ts';
import { rewindBytes } from '../../storage/rewind/files.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';
import { checkDiskSpace } from '../build/disk-space.ts';
import { type ImageOwner, loadImageOwner } from '../build/keyed-machine.ts';
import { storedStateBytes } from '../build/old-snapshot.ts';
import { Pause } from '../pause.ts';
import type { Answer } from './agreement.ts';
import { awaitSpace } from './await-space.ts';
import { whyInPause } from './early-build.ts';
import { MemberExchange } from './member-exchange.ts';
import { changeFrom, type DurableConfig, wishFor } from './node-layout.ts';
import { Preparation, UNPREPARED } from './preparation.ts';
import { NodeResharding } from './reshard-node.ts';
import { type Failure, Retries } from './retries.ts';
import { obstacleIn } from './source-node.ts';
import { judgeWishes, type WishVerdict } from './wishes.ts';

/** Members whose settings agree poll quickly after each change, so that they all pause at about the same time. */
const POLL_MS = { quick: 25, slow: 500 };
const CHECK_MS = 2000;
/** A build is dropped if the members cannot pause for this long, because it holds memory and its changes pile up. */
const STALE_BUILD_MS = 20_000;
/** The old files are freed this long after the pause, so that the first elections and writes have the disk. */
const RETIRED_MS = 1000;

/** The handle of the node, as resharding sees it. */
export interface RollingHost {
  coordinator(): NodeCoordinator;
  pause(): Pause | undefined;
  /** Begins the pause, and resolves once the workers answer no caller. */
  drain(pause: Pause): Promise<void>;
  resume(coordinator: NodeCoordinator): void;
  /** Closes the handle, because the directory cannot be opened again. */
  fail(error: unknown): void;
}

export interface RollingPorts {
  material: TlsCertificates | undefined;
  /** Opens the directory again with the layout that it now has. */
  reopen(
    start: { servedAtMs: number } & (Pick<Pause, 'floors'> | Pick<Preparation, 'spares'>),
  ): Promise<NodeCoordinator>;
}

export class RollingResharding {
  /** The attempts after which the node has gone back to its present shards. */
  abandonedAttempts = 0;
  readonly #config: DurableConfig;
  readonly #ports: RollingPorts;
  readonly #exchange: MemberExchange;
  readonly #closing = new AbortController();
  /** The directory's lock. It is undefined if this node only reports the wishes of others. */
  readonly #held: HeldDirectory | undefined;
  #wish: ReshardWish | undefined;
  #verdict: WishVerdict | undefined;
  #attempt: NodeResharding | undefined;
  #host: RollingHost | undefined;
  #preparation: Preparation | undefined;
  /** Resolves when the threads and files of earlier preparations and generations are freed. */
  #discarded: Promise<unknown> | undefined;
  readonly #retries: Retries;
  readonly #run = mintId();
  /** The result of checking that the machine's state can be split. */
  #machineCheck: Promise<ImageOwner> | undefined;
  #buildsInPause: string | undefined;
  /** Since when every survey has found a member that cannot pause. */
  #blockedSinceMs: number | undefined;
  #refusal: Error | undefined;
  #checkAtMs = 0;
  #isWilling: boolean;
  #hasNewLink = true;
  #wake: () => void = () => {};
  #running: Promise<void> | undefined;
  #deletion: NodeJS.Timeout | undefined;

  constructor(config: DurableConfig, ports: RollingPorts, held: HeldDirectory | undefined) {
    this.#config = config;
    this.#ports = ports;
    this.#held = held;
    this.#exchange = new MemberExchange(config, ports.material);
    this.#isWilling = config.reshard === true;
    this.#retries = new Retries(config.id, config.maxPauseMs);
  }

  get #isPaused(): boolean {
    return this.#host?.pause() !== undefined;
  }

  /** The lock for the node's coordinators. A coordinator that closes during a pause does not release it. */
  get held(): HeldDirectory | undefined {
    const held = this.#held;
    return held && { ...held, release: () => (this.#isPaused ? undefined : held.release()) };
  }

  /** Returns what the node adds to its answers to probes. */
  readonly notice = (): ReshardNotice => ({ wish: this.#wish, reshard: this.#attempt?.report });

  get status(): ReshardStatus | undefined {
    if (this.#verdict === undefined) return undefined;
    const { wishes, awaited, detail } = this.#verdict;
    const buildsInPause = this.#preparation?.build?.inPause ?? this.#buildsInPause;
    const plan = { wishes, ...(buildsInPause !== undefined && { buildsInPause }) };
    const phase = this.#host?.pause()?.phase;
    if (phase === undefined) {
      const all = new Set([...awaited, ...this.#retries.stalledBy]);
      return { isPaused: false, ...plan, awaited: [...all].sort((a, b) => a - b), detail };
    }
    const own = phase === 'draining' ? 'finishing the calls in flight' : 'opening the shards';
    return { isPaused: true, ...plan, awaited: [], detail: own, ...this.#attempt?.state };
  }

  /** Sets the wish. Call it before each coordinator starts, because the members ask as soon as their links are up. */
  prepare(config: NodeConfig, layout: StoredLayout | undefined, { machine }: MachineDeployment): void {
    if (this.#held === undefined) return;
    const wish = wishFor(config, machineLabel(machine.identity), changeFrom(layout, config) !== undefined);
    const obstacle = this.#retries.obstacle ?? 'its start to finish';
    this.#wish = { ...wish, run: this.#run, isWilling: this.#isWilling, obstacle, pending: UNPREPARED };
  }

  start(host: RollingHost): void {
    this.#host = host;
    this.#deleteRetired();
    this.#running = this.#watch(host).catch((error) => (this.#closing.signal.aborted ? undefined : host.fail(error)));
  }

  /** A member whose link has come up may have restarted with other settings. */
  onLinkUp(): void {
    this.#hasNewLink = true;
    this.#wake();
  }

  /** Resolves once a running attempt has ended. A prepared one stays in the directory, and continues at the next start. */
  async close(): Promise<void> {
    this.#closing.abort();
    this.#host?.pause()?.abort();
    this.#wake();
    if (this.#isPaused) await this.#running;
    this.#endPreparation();
    this.#deleteRetired();
    await this.#discarded;
    this.#verdict = undefined;
    const pause = this.#host?.pause();
    if (pause === undefined) return;
    // The pause will never end, so the status from before it would show a serving node indefinitely.
    pause.status = undefined;
    this.#held?.release();
  }

  async #watch(host: RollingHost): Promise<void> {
    for (let changedAtMs = 0; !this.#closing.signal.aborted;) {
      const coordinator = host.coordinator();
      const isDue = this.#hasNewLink || this.#verdict !== undefined || this.#wish?.needsChange === true;
      this.#hasNewLink = false;
      const before = this.#verdict?.detail;
      if (isDue) await this.#survey(coordinator);
      else await this.#sleep(undefined);
      if (!isDue || this.#closing.signal.aborted) continue;
      if (this.#verdict?.detail !== before) changedAtMs = performance.now();
      const slowing = this.#verdict?.isClear === true ? 100 : 5;
      const alikeMs = Math.min(POLL_MS.slow, POLL_MS.quick + (performance.now() - changedAtMs) / slowing);
      if (this.#verdict?.awaited.length === 0) await this.#switch(host);
      else await this.#sleep(this.#verdict?.isAlike === true ? alikeMs : POLL_MS.slow);
    }
  }

  #sleep(ms: number | undefined): Promise<void> {
    return new Promise((resolve) => {
      const timer = ms === undefined ? undefined : setTimeout(resolve, ms).unref();
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** Asks the linked members for their wishes, publishes this node's obstacle, and judges the result. */
  async #survey(coordinator: NodeCoordinator): Promise<void> {
    const { peers, parts, reporter } = coordinator;
    const linked = peers.links.flatMap(({ node, state }) => (state === 'up' ? [node] : []));
    const asked = peers.members.entries.filter(({ id }) => linked.includes(id));
    const heard = await this.#exchange.poll(parts.clusterId, asked);
    const answers = peers.others.map((id): Answer => heard.find((one) => one.id === id) ?? { id, about: undefined });
    this.#hasNewLink ||= heard.some(({ about }) => about === undefined);
    this.#retries.observe(answers);
    const judge = (): WishVerdict | undefined =>
      judgeWishes([{ id: this.#config.id, about: JSON.parse(peers.members.description) as AboutCluster }, ...answers]);
    const isWanted = judge() !== undefined;
    if (!isWanted && answers.every(({ about }) => about !== undefined)) this.#isWilling = false;
    const obstacle = isWanted && this.#wish !== undefined ? await this.#obstacle(coordinator) : this.#wish?.obstacle;
    if (this.#closing.signal.aborted) return;
    this.#publish(coordinator, { obstacle, isWilling: this.#isWilling });
    this.#getReady(coordinator, judge(), answers);
    const before = this.#verdict;
    this.#verdict = judge();
    if (this.#wish?.needsChange === true && this.#verdict?.isAlike === false && before?.detail !== this.#verdict.detail)
      reporter.info(
        { step: 'wait' },
        `Serving the present shards until all members agree to reshard: ${this.#verdict.detail}.`,
      );
  }

  /** Starts, continues or ends this node's preparation, and publishes how far it has come. */
  #getReady(coordinator: NodeCoordinator, verdict: WishVerdict | undefined, answers: readonly Answer[]): void {
    const { build, failure } = this.#preparation ?? {};
    const now = performance.now();
    this.#blockedSinceMs = verdict?.isClear === true ? undefined : (this.#blockedSinceMs ?? now);
    const isStale =
      build === undefined ? verdict?.isAlike !== true : now > (this.#blockedSinceMs ?? now) + STALE_BUILD_MS;
    if (failure !== undefined) {
      const waitMs = this.#retries.noteBuild(failure.message);
      coordinator.reporter.warn(`Resharding waits, and is checked again in ${waitMs / 1000} s. ${failure.message}`);
    }
    if (verdict === undefined || isStale || failure !== undefined) this.#endPreparation();
    else if (verdict.isClear) {
      this.#preparation ??= new Preparation(coordinator, this.#config, () => this.#wake());
      this.#preparation.proceed(answers);
    }
    const pending = this.#preparation === undefined ? UNPREPARED : this.#preparation.pending;
    this.#publish(coordinator, { pending, clocks: this.#preparation?.clocks });
  }

  #endPreparation(): void {
    if (this.#preparation === undefined) return;
    this.#discarded = Promise.allSettled([this.#discarded, this.#preparation.discard()]).then(() => {});
    this.#preparation = undefined;
  }

  #deleteRetired(): void {
    clearTimeout(this.#deletion);
    this.#discarded = Promise.allSettled([this.#discarded, deleteRetiredFiles(this.#config.directory)]).then(() => {});
  }

  #publish({ peers }: NodeCoordinator, change: Partial<ReshardWish>): void {
    const before = JSON.stringify(this.#wish);
    this.#wish &&= { ...this.#wish, ...change };
    if (JSON.stringify(this.#wish) !== before) peers.members.refresh();
  }

  /** Says what must happen before this node can pause, if anything. */
  async #obstacle(coordinator: NodeCoordinator): Promise<string | undefined> {
    const { obstacle } = this.#retries;
    if (obstacle !== undefined) return obstacle;
    if (performance.now() >= this.#checkAtMs) {
      const earlier = this.#refusal;
      this.#refusal = await this.#checkAhead(coordinator).then(
        () => undefined,
        // A snapshot may be replaced while it is measured.
        (error: unknown) => (error instanceof SynodError ? error : undefined),
      );
      this.#checkAtMs = performance.now() + CHECK_MS;
      if (earlier === undefined && this.#refusal !== undefined)
        coordinator.reporter.warn(`Resharding waits. ${this.#refusal.message}`);
    }
    if (this.#refusal !== undefined) return `a problem to be solved: ${this.#refusal.message}`;
    const status = coordinator.peers.status();
    const unready = status.shards.find(({ shard, leader }) => leader === 0 || coordinator.calls.failureOf(shard));
    if (coordinator.backups > 0) return 'a backup to end';
    const lag = this.#preparation?.isBehind === true ? 'its replicas to catch up' : undefined;
    return obstacleIn(status) ?? (unready && `shard ${unready.shard} to serve`) ?? lag;
  }

  /** Throws the refusals that can be foreseen. They cost no pause, so the checks are repeated until they pass. */
  async #checkAhead(coordinator: NodeCoordinator): Promise<void> {
    const { config, topology, parts } = coordinator;
    const { machine, machineOptions, directory, shards } = this.#config;
    // No worker could start after the pause if the machine's files have changed.
    await definitionOf(machine, parts.machine?.setup.code);
    // A build makes the other checks itself, and takes the room that they look for.
    if (this.#preparation?.build !== undefined) return;
    if (config.shards !== shards)
      this.#machineCheck ??= loadImageOwner(machine, machineOptions, parts.machine?.setup.code);
    const owner = config.shards === shards ? undefined : await this.#machineCheck;
    this.#buildsInPause = whyInPause(coordinator, this.#config, owner);
    const stateBytes = storedStateBytes(directory, config.shards);
    const stored = { shards: config.shards, logs: topology.logs, stateBytes, rewindBytes: rewindBytes(directory) };
    const { refusal } = planLayout(this.#config, stored);
    if (refusal !== undefined) throw refusal;
    checkDiskSpace(directory, stateBytes, shards);
  }

  async #switch(host: RollingHost): Promise<void> {
    const old = host.coordinator();
    const { signal } = this.#closing;
    const pause = new Pause();
    const preparation = this.#preparation as Preparation;
    const early = preparation.build;
    const ports = {
      material: this.#ports.material,
      show: (): void => {},
      warn: old.reporter.warn,
      pause,
      early,
      signal,
      wish: () => this.#wish,
    };
    const attempt = new NodeResharding(this.#config, ports, this.#held as HeldDirectory, mintId(), old.config.shards);
    preparation.stop();
    pause.limit(this.#config.maxPauseMs);
    await host.drain(pause);
    pause.enter('moving');
    attempt.ask((this.#wish as ReshardWish).machine);
    this.#attempt = attempt;
    const outcome = await attempt.attempt(old).catch((error: unknown) => ({ error }));
    pause.enter('opening');
    if (signal.aborted) return;
    // A prepared directory must not serve before it knows the outcome.
    if (typeof outcome === 'object' && isResharding(this.#config.directory)) throw outcome.error;
    if (outcome !== true) {
      const failure: Failure =
        outcome === false
          ? (attempt.givenUp as Failure)
          : { kind: 'refused', message: String((outcome.error as Error).message), isOwn: !attempt.isRefusedByPeer };
      old.reporter.warn(
        `Resharding has failed, so the node serves its present shards again. ${this.#retries.note(failure)}`,
      );
      pause.floors = floorsOf(old);
      this.abandonedAttempts += 1;
    }
    this.#attempt = undefined;
    this.#verdict &&= { ...this.#verdict, detail: 'opening the shards' };
    if (outcome !== true) await early?.discard();
    // Without room for two copies, the old shards must be gone from memory before the workers load the new ones.
    if (early?.inPause !== undefined) freeDeadBuffers();
    const { servedAtMs } = attempt;
    const start = outcome === true ? { servedAtMs, spares: preparation.spares } : { servedAtMs, floors: pause.floors };
    const next = await awaitSpace(() => this.#ports.reopen(start), old.reporter.warn, signal);
    if (outcome === true) this.#verdict = undefined;
    this.#hasNewLink = true;
    host.resume(next);
    // A failed attempt may have retired its scratch files too.
    clearTimeout(this.#deletion);
    this.#deletion = setTimeout(() => this.#deleteRetired(), RETIRED_MS).unref();
    this.#endPreparation();
  }
}

/** Returns, for each shard of a closed coordinator, the highest slot that a handle on any thread can have seen. */
function floorsOf({ config, calls }: NodeCoordinator): number[] {
  return Array.from({ length: config.shards }, (_, shard) => {
    const { applied, earlierApplied } = calls.router.statusOf(shard, 0);
    return Math.max(applied, earlierApplied);
  });
}
