/**
 * A node's part in converting the directories of all members to the configured numbers of shards and WALs. It runs
 * while the node opens (at-start.ts) or has paused its callers (rolling.ts). The rules are in agreement.ts.
 *
 *   the old shards without callers ─▶ snapshots ─▶ close ─▶ build ─▶ prepare ─▶ commit
 *
 * A node that has built ahead (early-build.ts) captures only the changes since, and adds them while it closes.
 *
 * Every member holds every shard, so each builds the new shards from its own snapshots, and no data crosses the network.
 */

import { setTimeout as delay } from 'node:timers/promises';
import type { AnnouncedMachine } from '../../api/machine-identity.ts';
import { SynodError } from '../../base/errors.ts';
import { plural } from '../../base/plural.ts';
import type { Slot } from '../../base/types.ts';
import { planLayout } from '../../config/index.ts';
import { listOf } from '../../coordinator/availability.ts';
import { closed } from '../../coordinator/calls/errors.ts';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import {
  type AboutCluster,
  type ReshardReport,
  type ReshardWish,
  succeeds,
} from '../../coordinator/membership/description.ts';
import type { MachineDeployment } from '../../coordinator/rollout/machine-deployment.ts';
import { workersAsked } from '../../coordinator/workers/topology.ts';
import { mintId, mismatch } from '../../storage/datadir/files.ts';
import type { HeldDirectory } from '../../storage/datadir/lock.ts';
import {
  abandonGeneration,
  commitGeneration,
  describeSuperseded,
  discardBuild,
  finishGeneration,
  prepareGeneration,
} from '../../storage/datadir/node-generation.ts';
import { retireFiles } from '../../storage/datadir/retired-files.ts';
import { type NodeFile, type PreparedGeneration, readNodeFile } from '../../storage/datadir/stored-formats.ts';
import { rewindBytes } from '../../storage/rewind/files.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';
import { type ImageOwner, loadImageOwner } from '../build/keyed-machine.ts';
import { buildGeneration, OldSnapshot } from '../build/next-generation.ts';
import { storedStateBytes } from '../build/old-snapshot.ts';
import type { Pause } from '../pause.ts';
import { ReshardProgress } from '../progress.ts';
import { afterSwitch, cannotReshard, SINGLE_SHARD_WARNING } from '../refusals.ts';
import {
  type Answer,
  asksAlike,
  attemptName,
  hasLeft,
  idsOf,
  judgeBuilds,
  judgePrepared,
  laggards,
  noncesOf,
} from './agreement.ts';
import { awaitSpace } from './await-space.ts';
import type { EarlyBuild } from './early-build.ts';
import { MemberExchange } from './member-exchange.ts';
import type { DurableConfig } from './node-layout.ts';
import { type Failure, overdue } from './retries.ts';
import { SourceNode } from './source-node.ts';
import { clockKeeper, declines } from './wishes.ts';

/** The delay between two polls of the members grows with the length of a step, and while one does not take part. */
const FIRST_POLL_MS = 4;
const POLL_MS = 50;
const IDLE_POLL_MS = 250;
/** A poll of the members opens connections, which takes CPU time from the snapshots on both sides. */
const SNAPSHOT_POLL_MS = { own: 15, members: 500 };
/** A member that has finished keeps answering until the others have been finished or silent for this many polls. */
const SILENT_POLLS = { committed: 1, refused: 20 };
/** A member that has committed waits at most this long for those that have not. */
const BEHIND_MS = 2000;

/** A pause does not wait for its deadline if a member has not answered for this long. */
const SILENCE_MS = 5000;

export interface AttemptPorts {
  material: TlsCertificates | undefined;
  /** Shows the progress in the answers of `/readyz`. */
  show(text: string): void;
  warn(text: string): void;
  wish(): ReshardWish | undefined;
  /** Given if the node has paused its callers. */
  pause?: Pause;
  early?: EarlyBuild | undefined;
  /** Aborted when a node that has paused closes. */
  signal?: AbortSignal;
}

/** The slot of each old shard on which the members have agreed, and the clocks from which they build. */
interface Cut {
  slots: Slot[];
  clocks: number[] | undefined;
  /** Some member had reached those slots by this time, by `performance.now()`. */
  reachedAtMs: number;
}

/** This node's part in one attempt. */
export class NodeResharding {
  readonly #config: DurableConfig;
  readonly #ports: AttemptPorts;
  readonly #held: HeldDirectory;
  readonly #exchange: MemberExchange;
  readonly #from: number;
  #progress: ReshardProgress;
  #report: ReshardReport;
  #line = '';
  #waiting: { awaited: number[]; detail: string } | undefined;
  /** The members' answers to the last poll before this node has prepared. */
  #answers: readonly Answer[] = [];
  #publishedAtMs = performance.now();
  #silentSinceMs: number | undefined;
  /** Set once the attempt has ended without a commit or a refusal. */
  givenUp: Failure | undefined;
  /** True if another member has refused. That member announces its refusal itself. */
  isRefusedByPeer = false;
  /** When the old shards last applied a slot, by `performance.now()`. The time since then is downtime. */
  servedAtMs = performance.now();

  constructor(config: DurableConfig, ports: AttemptPorts, held: HeldDirectory, run: number, from: number) {
    this.#config = config;
    this.#held = held;
    this.#ports = ports;
    this.#exchange = new MemberExchange(config, ports.material);
    this.#from = from;
    this.#progress = new ReshardProgress(config.logger, from, config.shards, this.#show);
    this.#report = { step: 'asking', shards: config.shards, machine: '', run, nonce: mintId() };
    this.#progress.onAdvance = () => this.#advance();
  }

  readonly #show = (line: string): void => {
    this.#line = line;
    this.#ports.show(line);
  };

  get report(): ReshardReport {
    return this.#report;
  }

  /** Says whom the attempt waits for, or else which step it has reached. */
  get state(): { awaited: number[]; detail: string } {
    return this.#waiting ?? { awaited: [], detail: this.#line.replace(/^.*?: |\.$/g, '') };
  }

  /** Begins to ask the members for an attempt with the machine of this name and version. */
  ask(machine: string): void {
    this.#publish({ machine });
    this.#progress.begin('recover');
  }

  /** Continues an attempt that was prepared before a restart. Resolves with true if it is committed. */
  async resume({ clusterId: attempt, shards, checksum, about: text }: PreparedGeneration): Promise<boolean> {
    const about = JSON.parse(text) as AboutCluster;
    const isRequested = this.#config.reshard !== false && this.#config.shards === shards;
    this.#progress = new ReshardProgress(this.#config.logger, this.#from, shards, this.#show);
    this.#publish({ step: isRequested ? 'prepared' : 'withdrawn', shards, attempt, checksum });
    const isCommitted = await this.#serve(about, () => this.#decide(about));
    if (!isCommitted) this.#progress.begin('abandon');
    return isCommitted;
  }

  /**
   * Runs an attempt on a coordinator without callers, and closes the coordinator. Resolves with true if the attempt is
   * committed, and with false if a member has left it. `before` is the machine's state when the coordinator started.
   */
  async attempt(coordinator: NodeCoordinator, before?: AnnouncedMachine): Promise<boolean> {
    const config = this.#config;
    const machine = coordinator.parts.machine as MachineDeployment;
    const node = new SourceNode(coordinator, this.#ports.early);
    node.republish();
    const isSplit = this.#from !== config.shards;
    const owner = isSplit
      ? loadImageOwner(config.machine, config.machineOptions, machine.setup.code)
      : Promise.resolve(undefined);
    const [captured] = await Promise.allSettled([owner.then(() => this.#capture(node))]);
    if (captured.status === 'fulfilled' && captured.value === undefined) this.#giveUp();
    const about = node.describe();
    const cut = captured.status === 'fulfilled' ? captured.value : undefined;
    const build = async (): Promise<number | undefined> => cut && this.#build(about, cut, await owner, node.early);
    const finishing = node.early && build();
    finishing?.catch(() => {});
    await node.close();
    this.servedAtMs = node.servedAtMs;
    const isCommitted = await this.#serve(about, async () => {
      try {
        if (captured.status === 'rejected') throw captured.reason;
        const checksum = await this.#whileMembersStay(about, finishing ?? build());
        if (checksum === undefined || !(await this.#prepare(about, checksum))) return this.#giveUp();
      } catch (error) {
        if (this.#ports.signal?.aborted === true) throw error;
        if (this.#ports.pause?.signal.aborted === true && (error as SynodError).code === 'ERR_SYNOD_ABORTED')
          return this.#giveUp();
        if (error instanceof SynodError && !this.isRefusedByPeer) await this.#announce(about, error);
        const { activeVersion, isInstalled } = machine.announced;
        const hasSwitched = before && (activeVersion !== before.activeVersion || isInstalled !== before.isInstalled);
        throw hasSwitched && error instanceof SynodError ? afterSwitch(error, this.#report.machine) : error;
      } finally {
        if (this.#report.step !== 'prepared') await this.#ports.early?.discard();
        if (this.#held.isOurs()) discardBuild(config.directory);
      }
      return this.#decide(about);
    });
    if (!isCommitted) this.#progress.begin('abandon');
    else if (cut !== undefined) this.servedAtMs = Math.min(this.servedAtMs, cut.reachedAtMs);
    if (isCommitted && this.#from === 1 && isSplit) coordinator.reporter.warn(SINGLE_SHARD_WARNING);
    return isCommitted;
  }

  /**
   * Resolves with the cut once all members have captured their shards at the same slots. Resolves with
   * undefined if the node must be opened again, because its timers are stopped and a member has gone back to serving,
   * or because its callers have waited in vain.
   */
  async #capture(node: SourceNode): Promise<Cut | undefined> {
    let cut: Slot[] | undefined;
    let passed = '';
    for (let pauseMs = 0; ; await delay(pauseMs)) {
      if (this.#isOutOfTime) return undefined;
      pauseMs = this.#pollMs;
      const about = node.describe();
      const answers = await this.#poll(about);
      if (about.set.removed.includes(this.#config.id))
        throw new SynodError(
          'ERR_SYNOD_MEMBERS',
          `Node ${this.#config.id} was removed from the cluster. Do not start it again.`,
        );
      node.isCaptured = cut !== undefined && laggards(this.#report, answers).length === 0;
      if (node.isCaptured) {
        // A member that was held up has seen these slots late, and would hide the pause from the next leader.
        const idleMs = Math.max(0, ...answers.map((answer) => answer.about?.reshard?.idleMs ?? 0));
        return { slots: cut as Slot[], clocks: this.#clocksIn(answers), reachedAtMs: performance.now() - idleMs };
      }
      const absent = answers.filter((answer) => !asksAlike(answer.about, this.#report));
      if (node.isFrozen && absent.some((answer) => answer.about !== undefined)) return undefined;
      const obstacle = node.obstacle();
      if (absent.length > 0 && !node.isFrozen && this.#ports.pause === undefined) pauseMs = IDLE_POLL_MS;
      if (absent.length > 0 || obstacle !== undefined) {
        this.#wait(idsOf(absent), absent.length > 0 ? this.#describeAbsent(absent) : (obstacle as string));
        if (this.#isDeclined(absent)) return undefined;
        continue;
      }
      const nonces = noncesOf(this.#config.id, this.#report, answers);
      if (nonces !== passed && !(await node.passBarrier(this.#ports.pause?.deadline))) {
        this.#wait([], 'a leader of every shard');
        continue;
      }
      this.#waiting = undefined;
      passed = nonces;
      const slots = await this.#awaitSnapshots(node);
      // A capture that is still under way will replace the changes that belong to the last cut.
      if (node.early !== undefined) cut = undefined;
      if (slots.length < this.#from) continue;
      cut = slots;
      this.#publish({ step: 'captured', attempt: attemptName(about.clusterId, nonces, cut), idleMs: node.idleMs() });
      node.republish();
      const behind = laggards(this.#report, answers);
      if (behind.length > 0) this.#wait(behind, `${listOf('node', behind)} to capture the old shards`);
    }
  }

  /** A member's wish does not change while it takes part in an attempt, so all members read the same clocks. */
  #clocksIn(answers: readonly Answer[]): number[] | undefined {
    const keeper = clockKeeper(this.#config.id, answers);
    const clocks = (keeper === undefined ? this.#ports.wish() : keeper.about?.wish)?.clocks;
    return clocks?.length === this.#from ? clocks : undefined;
  }

  /** Resolves with the slots of the captured shards, once all are captured or the members must be polled again. */
  async #awaitSnapshots(node: SourceNode): Promise<Slot[]> {
    for (const untilMs = performance.now() + SNAPSHOT_POLL_MS.members; ; await delay(SNAPSHOT_POLL_MS.own)) {
      const slots = await node.capture(POLL_MS);
      this.#progress.done = slots.length;
      if (slots.length < this.#from) this.#progress.tick();
      if (node.hasAdvanced()) {
        this.#advance();
        node.republish();
      }
      if (slots.length === this.#from || this.#isOutOfTime || performance.now() >= untilMs) return slots;
    }
  }

  get #pollMs(): number {
    return Math.min(POLL_MS, FIRST_POLL_MS + (performance.now() - this.#publishedAtMs) / 10);
  }

  #wait(awaited: readonly number[], text: string): void {
    this.#waiting = { awaited: [...awaited], detail: `waiting for ${text}` };
    this.#progress.wait(text);
  }

  /** Moves the deadline of the pause, here and at the members that poll this node. */
  #advance(): void {
    const progress = (this.#report.progress ?? 0) + 1;
    this.#report = { ...this.#report, progress };
    this.#ports.pause?.noteProgress(this.#config.id, progress);
  }

  /** True if the node has paused its callers, and they must wait no longer. */
  get #isOutOfTime(): boolean {
    const { pause } = this.#ports;
    const isSilent = this.#silentSinceMs !== undefined && performance.now() > this.#silentSinceMs + SILENCE_MS;
    return pause !== undefined && (pause.isOverdue || isSilent);
  }

  #giveUp(): false {
    const { detail } = this.state;
    this.givenUp ??=
      this.#ports.pause?.isOverdue === true
        ? overdue(this.#report, this.#answers, detail, this.#waiting !== undefined)
        : { kind: 'left', detail };
    return false;
  }

  /** True if the node has paused its callers, and one of the absent members is not about to follow. */
  #isDeclined(absent: readonly Answer[]): boolean {
    return this.#ports.pause !== undefined && absent.some(({ about }) => declines(about, this.#report.shards));
  }

  #describeAbsent(absent: readonly Answer[]): string {
    const { shards, machine } = this.#report;
    const isPaused = this.#ports.pause !== undefined;
    const stateOf = ({ about }: Answer): string => {
      if (about === undefined) return 'does not answer';
      if (about.reshard === undefined && about.wish?.shards !== shards) return 'runs without the request';
      if (about.reshard === undefined)
        return about.wish?.obstacle === undefined
          ? isPaused
            ? 'has not paused'
            : 'still serves'
          : `waits for ${about.wish.obstacle}`;
      if (about.reshard.refusal !== undefined) return 'has refused an earlier request';
      if (about.reshard.step === 'withdrawn' || about.reshard.step === 'prepared') return 'ends an earlier attempt';
      return about.reshard.shards === shards
        ? `runs ${about.reshard.machine}, not ${machine}`
        : `asks for ${plural(about.reshard.shards, 'shard')}`;
    };
    const states = absent.map((answer) => `node ${answer.id} ${stateOf(answer)}`).join(', ');
    return `every member to ${isPaused ? 'pause' : `start with shards: ${shards} and reshard: true`}; ${states}`;
  }

  get #next(): { clusterId: number; shards: number; logs: number } {
    return { clusterId: this.#report.attempt as number, shards: this.#config.shards, logs: workersAsked(this.#config) };
  }

  /** Resolves with the checksum of the durable new shards, or with undefined if the cut cannot be used. */
  async #build(
    about: AboutCluster,
    { slots, clocks }: Cut,
    owner: ImageOwner | undefined,
    early: EarlyBuild | undefined,
  ): Promise<number | undefined> {
    this.#waiting = undefined;
    // A shard may have begun a change of members (rule R2).
    if (about.set.wanted !== undefined) return undefined;
    const plan = { next: this.#next, clocks, progress: this.#progress, signal: this.#ports.pause?.signal };
    if (early !== undefined)
      return early.epochs.every((epoch) => epoch === about.set.epoch) ? early.finish(plan) : undefined;
    const config = this.#config;
    const { directory } = config;
    const old = { ...(readNodeFile(directory) as NodeFile), routesByTag: about.routesByTag === true, replicas: 1 };
    const snapshots = slots.map((slot, group) => new OldSnapshot(directory, old.clusterId, group, slot));
    // A periodic snapshot may have replaced one of these.
    const isCurrent = (one: OldSnapshot): boolean => one.exists && (one.members?.epoch ?? 1) === about.set.epoch;
    if (!snapshots.every(isCurrent)) return undefined;
    const sizes = { stateBytes: storedStateBytes(directory, old.shards), rewindBytes: rewindBytes(directory) };
    const { refusal } = planLayout(config, { ...old, ...sizes });
    if (refusal !== undefined) throw refusal;
    return buildGeneration(directory, { ...plan, old, snapshots, owner, config });
  }

  /** Prepares once all members have built the same shards. Resolves with false if the attempt has ended. */
  async #prepare(about: AboutCluster, checksum: number): Promise<boolean> {
    this.#publish({ step: 'built', checksum });
    for (; ; await delay(this.#pollMs)) {
      const answers = await this.#poll(about);
      const { outcome, awaited } = judgeBuilds(this.#report, answers);
      if (outcome === 'retry' || this.#isOutOfTime) return false;
      if (outcome === 'prepare') break;
      if (outcome === 'differ')
        throw cannotReshard(
          'the members built different shards. Make exportByKey and importByKey deterministic, and run the same code on every node.',
        );
      this.#wait(awaited, `${listOf('node', awaited)} to write the new shards`);
    }
    this.#checkLock();
    prepareGeneration(this.#config.directory, { ...this.#next, checksum, about: JSON.stringify(about) });
    this.#ports.pause?.enter('prepared');
    this.#publish({ step: 'prepared' });
    this.#progress.begin('prepare');
    return true;
  }

  /** Aborts a build during a pause if a member leaves the attempt, because the build is then in vain. */
  async #whileMembersStay<Result>(about: AboutCluster, build: Promise<Result>): Promise<Result> {
    const { pause } = this.#ports;
    if (pause === undefined) return build;
    let isBuilding = true;
    const look = async (): Promise<void> => {
      const answers = await this.#exchange.poll(about.clusterId, about.set.members);
      const isGone = (one: Answer): boolean => hasLeft(one, this.#report) && one.about?.reshard?.refusal === undefined;
      if (isBuilding && answers.some(isGone)) pause.abort();
    };
    const timer = setInterval(look, SNAPSHOT_POLL_MS.members);
    return build.finally(() => {
      isBuilding = false;
      clearInterval(timer);
    });
  }

  /** Waits for the outcome of the prepared attempt, and carries it out. Resolves with true if that is the commit. */
  async #decide(about: AboutCluster): Promise<boolean> {
    const { directory, cluster } = this.#config;
    for (; ; await delay(this.#pollMs)) {
      const answers = await this.#ask(about);
      const { outcome, awaited } = judgePrepared(this.#report, answers);
      if (outcome === 'commit') break;
      this.#checkGeneration(about, answers);
      if (outcome === 'withdraw') this.#publish({ step: 'withdrawn' });
      else if (outcome === undefined)
        this.#wait(awaited, `${listOf('node', awaited)}, without which the outcome is unknown`);
      else {
        await this.#write(() => abandonGeneration(directory));
        this.#checkRefusals(answers);
        return this.#giveUp();
      }
    }
    this.#progress.begin('switch');
    await this.#write(() => commitGeneration(directory, cluster, this.#config.rewindMs > 0));
    this.#publish({ step: 'committed' });
    // Otherwise a member that is a poll behind would learn of the commit only after this node has deleted its old
    // data and loaded its shards. One that stays behind may wait for disk space, and must not hold up this node.
    const untilMs = performance.now() + BEHIND_MS;
    const isBehind = ({ about: peer }: Answer): boolean =>
      peer?.reshard?.step === 'prepared' && peer.reshard.attempt === this.#report.attempt;
    const isAwaited = (answers: Answer[]): boolean => performance.now() < untilMs && answers.some(isBehind);
    await this.#linger(about, SILENT_POLLS.committed, isAwaited).finally(() => {
      this.#checkLock();
      if (this.#ports.pause !== undefined) retireFiles(directory, this.#next.logs);
      return this.#write(() => finishGeneration(directory));
    });
    this.#progress.begin('done');
    return true;
  }

  /** Carries out a decided step in the directory, as soon as the disk has space for it. */
  async #write(step: () => void): Promise<void> {
    const onFull = (warning: string): void => {
      this.#ports.warn(warning);
      this.#wait([this.#config.id], 'disk space');
    };
    const locked = (): void => {
      this.#checkLock();
      step();
    };
    await awaitSpace(locked, onFull, this.#ports.signal);
  }

  /**
   * Publishes this node's refusal until the members that were waiting for it have stopped. The refusal names their
   * runs, so that it cannot end a later run, which would in turn end the next run of this node.
   */
  async #announce(about: AboutCluster, error: SynodError): Promise<void> {
    const runs = new Map<number, number>();
    const isWaiting = ({ id, about: peer }: Answer): boolean => {
      if (peer?.clusterId !== about.clusterId || peer.reshard === undefined || peer.reshard.refusal !== undefined)
        return false;
      if (!runs.has(id)) runs.set(id, peer.reshard.run);
      return runs.get(id) === peer.reshard.run && peer.reshard.step !== 'withdrawn';
    };
    const publish = (): void =>
      this.#publish({
        step: 'withdrawn',
        refusal: { code: error.code, message: error.message, runs: [...runs.values()] },
      });
    publish();
    await this.#linger(about, about.set.members.length > 1 ? SILENT_POLLS.refused : 0, (answers) => {
      const waiting = answers.filter(isWaiting);
      publish();
      return waiting.length > 0;
    });
  }

  /** Keeps answering probes until `isNeeded` has been false for `polls` polls in a row, or the pause is overdue. */
  async #linger(about: AboutCluster, polls: number, isNeeded: (answers: Answer[]) => boolean): Promise<void> {
    for (let left = polls; left > 0 && this.#ports.pause?.isOverdue !== true;) {
      left = isNeeded(await this.#ask(about)) ? polls : left - 1;
      if (left > 0) await delay(polls > 1 ? POLL_MS : this.#pollMs);
    }
  }

  async #ask({ clusterId, set }: AboutCluster): Promise<Answer[]> {
    if (this.#ports.signal?.aborted === true) throw closed();
    return this.#exchange.poll(clusterId, set.members);
  }

  /** Polls the members before this node has prepared. Throws if the answers end its start. */
  async #poll(about: AboutCluster): Promise<Answer[]> {
    const answers = await this.#ask(about);
    this.#checkGeneration(about, answers);
    this.#checkRefusals(answers);
    this.#answers = answers;
    for (const { id, about: peer } of answers) this.#ports.pause?.noteProgress(id, peer?.reshard?.progress ?? 0);
    const isSilent = answers.some((answer) => answer.about === undefined);
    this.#silentSinceMs = isSilent ? (this.#silentSinceMs ?? performance.now()) : undefined;
    return answers;
  }

  /** Rule R7. */
  #checkGeneration({ clusterId }: AboutCluster, answers: readonly Answer[]): void {
    const later = answers.find(({ about }) => succeeds(about, clusterId));
    if (later !== undefined) throw mismatch(describeSuperseded(this.#config.id, later.id));
  }

  #checkRefusals(answers: readonly Answer[]): void {
    for (const { id, about } of answers) {
      const refusal = about?.reshard?.refusal;
      if (refusal?.runs.includes(this.#report.run) !== true) continue;
      this.isRefusedByPeer = true;
      throw new SynodError(
        refusal.code,
        `Node ${id} cannot reshard, so no member does. It reports: ${refusal.message}`,
      );
    }
  }

  #checkLock(): void {
    if (this.#held.isOurs()) return;
    throw new SynodError('ERR_SYNOD_DIRECTORY_LOCKED', `Another process took over ${this.#config.directory}.`);
  }

  #publish(change: Partial<ReshardReport>): void {
    if (change.step !== this.#report.step) {
      this.#publishedAtMs = performance.now();
      this.#advance();
    }
    this.#report = { ...this.#report, ...change };
    this.#waiting = undefined;
  }

  #serve<Result>(about: AboutCluster, work: () => Promise<Result>): Promise<Result> {
    return this.#exchange.serve(about, () => ({ wish: this.#ports.wish(), reshard: this.#report }), work);
  }
}
