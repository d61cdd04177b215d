/**
 * What a node does while it still serves, from the moment at which all wishes agree until the pause (rolling.ts).
 *
 *   catch up ─▶ no member has an obstacle ─▶ build the new shards ─▶ start their threads ─▶ keep up
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import type { MachineDeployment } from '../../coordinator/rollout/machine-deployment.ts';
import { SpareThreads } from '../../coordinator/workers/spare-threads.ts';
import { ReshardProgress } from '../progress.ts';
import type { Answer } from './agreement.ts';
import { EarlyBuild, readClocks } from './early-build.ts';
import type { DurableConfig } from './node-layout.ts';
import { SourceNode } from './source-node.ts';
import { CATCHING_UP, clockKeeper } from './wishes.ts';

/** A node that is ready updates its build and checks that it keeps up at this interval, for as long as it waits for the others. */
const REPEAT_MS = 500;
/** Changes of this size take only milliseconds of the pause. */
const FEW_BYTES = 256 << 10;
export const UNPREPARED = 'is about to build the new shards';

export class Preparation {
  /** The log times from which all members build, if this node is the one that reads them. Empty if it could not. */
  clocks: number[] | undefined;
  build: EarlyBuild | undefined;
  spares: SpareThreads | undefined;
  /** Why the build has failed. */
  failure: Error | undefined;
  readonly #coordinator: NodeCoordinator;
  readonly #config: DurableConfig;
  readonly #onChange: () => void;
  #stage: 'behind' | 'waiting' | 'building' | 'updating' | 'lagging' | 'ready' = 'behind';
  #isStopped = false;

  /** `config` has the new settings. */
  constructor(coordinator: NodeCoordinator, config: DurableConfig, onChange: () => void) {
    this.#coordinator = coordinator;
    this.#config = config;
    this.#onChange = onChange;
    void this.#catchUp();
  }

  /** True until the node has caught up for the first time. The members' builds would only grow stale meanwhile. */
  get isBehind(): boolean {
    return this.#stage === 'behind';
  }

  /** Says what the node still does before it can pause, if anything. */
  get pending(): string | undefined {
    if (this.#stage === 'ready') return undefined;
    if (this.#stage === 'lagging') return CATCHING_UP;
    if (this.#stage === 'updating') return 'is moving the latest changes to the new shards';
    if (this.spares !== undefined) return 'is starting the new workers';
    return this.build === undefined ? UNPREPARED : `is ${this.build.detail}`;
  }

  /** Begins the build once the clocks are known. Call it with the others' answers whenever no member has an obstacle. */
  proceed(answers: readonly Answer[]): void {
    const keeper = clockKeeper(this.#config.id, answers);
    const { clocks, pending } = keeper?.about?.wish ?? {};
    if (this.#stage !== 'waiting' || (clocks === undefined && pending !== undefined)) return;
    this.#stage = 'building';
    this.#build(keeper === undefined, clocks).catch((error: Error) => {
      this.failure = error;
      this.#onChange();
    });
  }

  /** Starts nothing further. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Frees what the next coordinator has not taken. */
  async discard(): Promise<void> {
    this.stop();
    await Promise.all([this.build?.discard(), this.spares?.close()]);
  }

  async #catchUp(): Promise<void> {
    while (!this.#isStopped && !(await this.#isCaughtUp())) await delay(REPEAT_MS, undefined, { ref: false });
    this.#stage = 'waiting';
    this.#onChange();
  }

  async #build(readsClocks: boolean, given: number[] | undefined): Promise<void> {
    const [coordinator, config] = [this.#coordinator, this.#config];
    if (readsClocks) this.clocks = (await readClocks(coordinator)) ?? [];
    if (this.#isStopped) return;
    const clocks = this.clocks ?? given;
    new ReshardProgress(config.logger, coordinator.config.shards, config.shards).begin('ahead');
    this.build = new EarlyBuild(coordinator, config, clocks?.length === 0 ? undefined : clocks);
    await this.build.ready;
    if (this.#isStopped) return;
    this.spares = new SpareThreads(config, (coordinator.parts.machine as MachineDeployment).machine, this.build.stores);
    await this.spares.loaded;
    this.#stage = 'updating';
    for (; !this.#isStopped; await delay(REPEAT_MS, undefined, { ref: false })) {
      await this.#update(this.build);
      if (this.#isStopped) return;
      this.#stage = (await this.#isCaughtUp()) ? 'ready' : 'lagging';
      this.#onChange();
    }
  }

  /** Each round moves what has changed during the one before. They end when they are small or no longer shrink. */
  async #update(build: EarlyBuild): Promise<void> {
    for (let before = Number.POSITIVE_INFINITY; !this.#isStopped;) {
      const bytes = await build.catchUp();
      if (bytes <= FEW_BYTES || bytes > 0.75 * before) return;
      before = bytes;
    }
  }

  /** A shard that has stopped counts as behind. The node's obstacle names it. */
  #isCaughtUp(): Promise<boolean> {
    return new SourceNode(this.#coordinator).passBarrier().catch(() => false);
  }
}
