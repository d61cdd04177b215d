/**
 * Implements `openNode({ reshard: true })`, which converts the directories of all members to the configured numbers of
 * shards and WALs. The rules are in agreement.ts.
 *
 *   lock ─▶ open with the old count ─▶ snapshots ─▶ close ─▶ build ─▶ prepare ─▶ commit ─▶ unlock
 *
 * Every member holds every shard, so each builds the new shards from its own snapshots, and no data crosses the network.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { machineLabel } from '../../api/machine-identity.ts';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import type { Member, NodeConfig } from '../../config/index.ts';
import { storedShards } from '../../config/validate.ts';
import { listOf } from '../../coordinator/availability.ts';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import { type AboutCluster, type ReshardReport, succeeds } from '../../coordinator/membership/description.ts';
import { findCluster } from '../../coordinator/membership/join.ts';
import { type MachineDeployment, prepareMachine } from '../../coordinator/rollout/machine-deployment.ts';
import { workersAsked } from '../../coordinator/workers/topology.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { freeDeadBuffers } from '../../platform/memory/gc-pressure.ts';
import { readReplica } from '../../storage/datadir/convert-replica.ts';
import { mintId, mismatch, prepareDirectory } from '../../storage/datadir/files.ts';
import { type HeldDirectory, lockDirectory } from '../../storage/datadir/lock.ts';
import {
  abandonGeneration,
  commitGeneration,
  describeSuperseded,
  discardBuild,
  finishGeneration,
  isResharding,
  prepareGeneration,
} from '../../storage/datadir/node-generation.ts';
import { type NodeFile, type PreparedGeneration, readNodeFile } from '../../storage/datadir/stored-formats.ts';
import { snapshotChecksum } from '../../storage/snapshot/format.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';
import {
  type Answer,
  asksAlike,
  attemptName,
  isPursuing,
  judgeBuilds,
  judgePrepared,
  laggards,
  noncesOf,
} from './agreement.ts';
import { type ImageOwner, loadImageOwner } from './keyed-machine.ts';
import { MemberExchange } from './member-exchange.ts';
import { buildGeneration, OldSnapshot } from './next-generation.ts';
import { ReshardProgress } from './progress.ts';
import { afterSwitch, cannotReshard, SINGLE_SHARD_WARNING } from './refusals.ts';
import { SourceNode } from './source-node.ts';

/** The pause between two polls of the members. It is longer while one of them does not take part. */
const POLL_MS = 50;
const IDLE_POLL_MS = 250;
/** A member that has finished keeps answering until the others have been finished or silent for this many polls. */
const SILENT_POLLS = { committed: 1, refused: 20 };

/** Opens the node without callers, in a directory whose lock the caller keeps. Its probe answers include `report`. */
export type StartSource = (
  config: NodeConfig,
  machine: MachineDeployment,
  held: HeldDirectory,
  report: () => ReshardReport,
) => Promise<NodeCoordinator>;

export interface ReshardPorts {
  material: TlsCertificates | undefined;
  start: StartSource;
  /** Shows the progress in the answers of `/readyz`. */
  show(text: string): void;
}

type DurableConfig = NodeConfig & { directory: string };

/**
 * Completes or abandons an interrupted change, and then converts the directory if the settings ask for that. Resolves
 * with false if there was nothing to do. `config.directory` must be absolute.
 */
export async function reshardNode(config: NodeConfig, ports: ReshardPorts): Promise<boolean> {
  const { directory } = config;
  const { material } = ports;
  if (directory === undefined || config.durability === 'memory') return false;
  const durable = { ...config, directory };
  if (!isResharding(directory) && (await countToLeave(durable, material)) === undefined) return false;
  prepareDirectory(directory);
  const held = lockDirectory(directory);
  try {
    finishGeneration(directory);
    const run = mintId();
    const stored = readNodeFile(directory);
    const change = (from: number): NodeResharding => new NodeResharding(durable, ports, held, run, from);
    const isCommitted = stored?.prepared !== undefined && (await change(stored.shards).resume(stored.prepared));
    const from = isCommitted && !isDue(durable) ? undefined : await countToLeave(durable, material);
    for (let isDone = from === undefined; !isDone; ) {
      isDone = await change(from as number).attempt();
      // This thread's copy of the state must be gone before the workers load theirs.
      freeDeadBuffers();
    }
    return true;
  } finally {
    held.release();
  }
}

function isDue(config: DurableConfig): boolean {
  const { shards, logs } = readNodeFile(config.directory) as NodeFile;
  return shards !== config.shards || logs < workersAsked(config);
}

/**
 * Returns the cluster's present shard count if this node must take part in resharding. A node whose own directory fits
 * its settings takes part if another member already waits for it, which then needs more WALs.
 */
async function countToLeave(config: DurableConfig, material: TlsCertificates | undefined): Promise<number | undefined> {
  if (!config.reshard) return undefined;
  const { directory, cluster, members, shards } = config;
  const isAwaited = async (clusterId: number, present: readonly Member[]): Promise<boolean> => {
    const answers = await new MemberExchange(config, material).poll(clusterId, present);
    return answers.some(({ about }) => about?.clusterId === clusterId && isPursuing(about, shards));
  };
  const stored = readNodeFile(directory);
  if (stored !== undefined) {
    if (isDue(config)) return stored.shards;
    return (await isAwaited(stored.clusterId, stored.members?.members ?? members)) ? shards : undefined;
  }
  const ids = members.map(({ id }) => id);
  const unstarted = storedShards(directory) ?? readReplica(directory, cluster, ids)?.shards;
  if (unstarted !== undefined) return unstarted === shards ? undefined : unstarted;
  // A member that has lost its disk rejoins with the cluster's present count.
  const found = config.join ? undefined : await findCluster(config, material);
  if (found === undefined) return undefined;
  const isNeeded =
    found.shards !== shards || isPursuing(found, shards) || (await isAwaited(found.clusterId, found.set.members));
  return isNeeded ? found.shards : undefined;
}

/** This node's part in one attempt. */
class NodeResharding {
  readonly #config: DurableConfig;
  readonly #ports: ReshardPorts;
  readonly #held: HeldDirectory;
  readonly #exchange: MemberExchange;
  readonly #from: number;
  #progress: ReshardProgress;
  #report: ReshardReport;
  /** True if another member has refused. That member announces its refusal itself. */
  #isRefusedByPeer = false;

  constructor(config: DurableConfig, ports: ReshardPorts, held: HeldDirectory, run: number, from: number) {
    this.#config = config;
    this.#held = held;
    this.#ports = ports;
    this.#exchange = new MemberExchange(config, ports.material);
    this.#from = from;
    this.#progress = new ReshardProgress(config.logger, from, config.shards, ports.show);
    this.#report = { step: 'asking', shards: config.shards, machine: '', run, nonce: mintId() };
  }

  /** Continues an attempt that was prepared before a restart. Resolves with true if it is committed. */
  async resume({ clusterId: attempt, shards, checksum, about: text }: PreparedGeneration): Promise<boolean> {
    const about = JSON.parse(text) as AboutCluster;
    const isRequested = this.#config.reshard && this.#config.shards === shards;
    this.#progress = new ReshardProgress(this.#config.logger, this.#from, shards, this.#ports.show);
    this.#publish({ step: isRequested ? 'prepared' : 'withdrawn', shards, attempt, checksum });
    const isCommitted = await this.#serve(about, () => this.#decide(about));
    if (!isCommitted) this.#progress.begin('abandon');
    return isCommitted;
  }

  /** Resolves with true if the attempt is committed, and with false if a member has left it. */
  async attempt(): Promise<boolean> {
    const config = this.#config;
    const machine = await prepareMachine(config, true);
    const before = machine.announced;
    this.#publish({ machine: machineLabel(machine.machine.identity) });
    this.#progress.begin('recover');
    const coordinator = await this.#ports.start(
      this.#sourceConfig(),
      machine,
      { ...this.#held, release: () => {} },
      () => this.#report,
    );
    const node = new SourceNode(coordinator);
    const isSplit = this.#from !== config.shards;
    const owner = isSplit ? loadImageOwner(config.machine, config.machineOptions) : Promise.resolve(undefined);
    const [captured] = await Promise.allSettled([owner.then(() => this.#capture(node))]);
    const about = node.describe();
    await node.close();
    const isCommitted = await this.#serve(about, async () => {
      try {
        if (captured.status === 'rejected') throw captured.reason;
        if (captured.value === undefined || !(await this.#prepare(about, captured.value, await owner))) return false;
      } catch (error) {
        if (error instanceof SynodError && !this.#isRefusedByPeer) await this.#announce(about, error);
        const { activeVersion, isInstalled } = machine.announced;
        const hasSwitched = activeVersion !== before.activeVersion || isInstalled !== before.isInstalled;
        throw hasSwitched && error instanceof SynodError ? afterSwitch(error, this.#report.machine) : error;
      } finally {
        if (this.#held.isOurs()) discardBuild(config.directory);
      }
      return this.#decide(about);
    });
    if (!isCommitted) this.#progress.begin('abandon');
    if (isCommitted && this.#from === 1 && isSplit) coordinator.reporter.warn(SINGLE_SHARD_WARNING);
    return isCommitted;
  }

  /** The user's `canLead` is left out because it expects the new shard numbers. */
  #sourceConfig(): NodeConfig {
    const config = this.#config;
    const workers = Math.min(readNodeFile(config.directory)?.logs ?? 1, workersAsked(config));
    return { ...config, shards: this.#from, workers, canLead: undefined };
  }

  /**
   * Resolves with the slot of each shard's snapshot once all members have snapshots at the same slots. Resolves with
   * undefined if the node must be opened again, because its timers are stopped and a member has gone back to serving.
   */
  async #capture(node: SourceNode): Promise<Slot[] | undefined> {
    let cut: Slot[] | undefined;
    let passed = '';
    for (let pauseMs = 0; ; await delay(pauseMs)) {
      pauseMs = POLL_MS;
      const about = node.describe();
      const answers = await this.#poll(about);
      if (about.set.removed.includes(this.#config.id))
        throw new SynodError(
          'ERR_SYNOD_MEMBERS',
          `Node ${this.#config.id} was removed from the cluster. Do not start it again.`,
        );
      node.isCaptured = cut !== undefined && laggards(this.#report, answers).length === 0;
      if (node.isCaptured) return cut;
      const absent = answers.filter((answer) => !asksAlike(answer.about, this.#report));
      if (node.isFrozen && absent.some((answer) => answer.about !== undefined)) return undefined;
      const obstacle = node.obstacle();
      if (absent.length > 0 && !node.isFrozen) pauseMs = IDLE_POLL_MS;
      if (absent.length > 0 || obstacle !== undefined) {
        this.#progress.wait(absent.length > 0 ? this.#describeAbsent(absent) : (obstacle as string));
        continue;
      }
      const nonces = noncesOf(this.#config.id, this.#report, answers);
      if (nonces !== passed && !(await node.passBarrier())) {
        this.#progress.wait('a leader of every shard');
        continue;
      }
      passed = nonces;
      const slots = node.snapshotAll(this.#from).filter((slot) => slot !== undefined);
      this.#progress.done = slots.length;
      this.#progress.tick();
      if (slots.length < this.#from) continue;
      cut = slots;
      this.#publish({ step: 'captured', attempt: attemptName(about.clusterId, nonces, cut) });
      node.republish();
    }
  }

  #describeAbsent(absent: readonly Answer[]): string {
    const { shards, machine } = this.#report;
    const stateOf = ({ about }: Answer): string => {
      if (about?.reshard === undefined) return about === undefined ? 'does not answer' : 'runs without the request';
      if (about.reshard.refusal !== undefined) return 'has refused an earlier request';
      if (about.reshard.step === 'withdrawn' || about.reshard.step === 'prepared') return 'ends an earlier attempt';
      return about.reshard.shards === shards
        ? `runs ${about.reshard.machine}, not ${machine}`
        : `asks for ${about.reshard.shards} shards`;
    };
    const states = absent.map((answer) => `node ${answer.id} ${stateOf(answer)}`).join(', ');
    return `every member to start with shards: ${shards} and reshard: true; ${states}`;
  }

  /** Builds the new shards, and prepares once all members have. Resolves with false if the attempt has ended. */
  async #prepare(about: AboutCluster, cut: readonly Slot[], owner: ImageOwner | undefined): Promise<boolean> {
    const { directory, shards, native } = this.#config;
    const old = { ...(readNodeFile(directory) as NodeFile), routesByTag: about.routesByTag === true, replicas: 1 };
    const snapshots = cut.map((slot, group) => new OldSnapshot(directory, old.clusterId, group, slot));
    // A periodic snapshot may have replaced one of these, and a shard may have begun a change of members (rule R2).
    const isCurrent = (one: OldSnapshot): boolean => one.exists && (one.members?.epoch ?? 1) === about.set.epoch;
    if (!snapshots.every(isCurrent) || about.set.wanted !== undefined) return false;
    const next = { clusterId: this.#report.attempt as number, shards, logs: workersAsked(this.#config) };
    const crc = snapshotChecksum(loadNative(native).binding);
    const checksum = await buildGeneration(directory, { old, snapshots, next, owner, crc, progress: this.#progress });
    this.#publish({ step: 'built', checksum });
    for (; ; await delay(POLL_MS)) {
      const { outcome, awaited } = judgeBuilds(this.#report, await this.#poll(about));
      if (outcome === 'retry') return false;
      if (outcome === 'prepare') break;
      if (outcome === 'differ')
        throw cannotReshard(
          'the members built different shards. Make exportByKey and importByKey deterministic, and run the same code on every node.',
        );
      this.#progress.wait(`${listOf('node', awaited)} to write the new shards`);
    }
    this.#checkLock();
    prepareGeneration(directory, { ...next, checksum, about: JSON.stringify(about) });
    this.#publish({ step: 'prepared' });
    this.#progress.begin('prepare');
    return true;
  }

  /** Waits for the outcome of the prepared attempt, and carries it out. Resolves with true if that is the commit. */
  async #decide(about: AboutCluster): Promise<boolean> {
    const { directory, cluster } = this.#config;
    for (; ; await delay(POLL_MS)) {
      const answers = await this.#exchange.poll(about.clusterId, about.set.members);
      const { outcome, awaited } = judgePrepared(this.#report, answers);
      if (outcome === 'commit') break;
      this.#checkGeneration(about, answers);
      if (outcome === 'withdraw') this.#publish({ step: 'withdrawn' });
      else if (outcome === undefined)
        this.#progress.wait(`${listOf('node', awaited)}, without which the outcome is unknown`);
      else {
        this.#checkLock();
        abandonGeneration(directory);
        this.#checkRefusals(answers);
        return false;
      }
    }
    this.#checkLock();
    this.#progress.begin('switch');
    commitGeneration(directory, cluster);
    this.#publish({ step: 'committed' });
    // Otherwise a member that is a poll behind would learn of the commit only after this node has loaded its shards.
    const isBehind = ({ about: peer }: Answer): boolean =>
      peer?.reshard?.step === 'prepared' && peer.reshard.attempt === this.#report.attempt;
    await this.#linger(about, SILENT_POLLS.committed, (answers) => answers.some(isBehind));
    this.#progress.begin('done');
    return true;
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

  /** Keeps answering probes until `isNeeded` has been false for `polls` polls in a row. */
  async #linger(about: AboutCluster, polls: number, isNeeded: (answers: Answer[]) => boolean): Promise<void> {
    for (let left = polls; left > 0; ) {
      left = isNeeded(await this.#exchange.poll(about.clusterId, about.set.members)) ? polls : left - 1;
      if (left > 0) await delay(POLL_MS);
    }
  }

  /** Polls the members before this node has prepared. Throws if the answers end its start. */
  async #poll(about: AboutCluster): Promise<Answer[]> {
    const answers = await this.#exchange.poll(about.clusterId, about.set.members);
    this.#checkGeneration(about, answers);
    this.#checkRefusals(answers);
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
      this.#isRefusedByPeer = true;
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
    this.#report = { ...this.#report, ...change };
  }

  #serve<Result>(about: AboutCluster, work: () => Promise<Result>): Promise<Result> {
    return this.#exchange.serve(about, () => this.#report, work);
  }
}
