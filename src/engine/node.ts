/**
 * One node of several: it holds one replica of every group, and reaches the others through its transport worker. The user's handle,
 * made by `openNode`; the same calls as a cluster's.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { AnnouncedMachine } from '../api/machine-identity.ts';
import type { ProposeOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import { type LinkStatus, type NodeStatus, ROLES } from '../api/status.ts';
import { SynodError } from '../base/errors.ts';
import { HAND_OVER_MS } from '../base/limits.ts';
import type { NodeConfig } from '../config/index.ts';
import type { MemberEntry } from '../paxos/member-set.ts';
import { ROLE_LEADER } from '../platform/memory/layout.ts';
import type { StatusReader } from '../platform/memory/status-block.ts';
import type { WorkerMessage } from '../replica/worker/protocol.ts';
import { type NodeEndpoint, openNodeEndpoint } from '../server/http/open.ts';
import { renderMetrics, samplesOf } from '../server/metrics/prometheus.ts';
import type { TransportControl, TransportMessage } from '../transport/link/worker-protocol.ts';
import { readLinkStatus } from '../transport/link-status.ts';
import { AvailabilityLog, describeLostMajority, listOf, type MemberView, shardsWithoutVote } from './availability.ts';
import { closed } from './calls/errors.ts';
import { checkBytes } from './calls/validate.ts';
import { Engine, type EngineParts } from './engine.ts';
import type { ChangeOptions, MembersHost, MembershipChanges, MembersWanted } from './membership/changes.ts';
import type { FeatureNegotiation } from './membership/feature-negotiation.ts';
import { describeLinks, describeNode } from './status.ts';
import type { Inspection } from './workers/inspections.ts';
import type { SharedMemory } from './workers/shared-memory.ts';
import type { TransportSupervisor, WorkerSlot } from './workers/supervisor.ts';

export interface NodeParts extends EngineParts {
  config: NodeConfig;
  memory: SharedMemory;
  accord: FeatureNegotiation;
  /** Makes the transport worker, which reports to the node; it is started later. */
  makeTransport(node: Node): TransportSupervisor;
  /** Its votes do not count yet without those of all others (I24). */
  isUnverified(): boolean;
  /** Renews the stamp of the directory for the last time, once the workers have stopped, and tells the others. */
  closeStamps(): Promise<void>;
  makeMembers(host: MembersHost): MembershipChanges;
}

/** The only replica of the process. */
const HERE = 0;

export class Node extends Engine {
  readonly #config: NodeConfig;
  readonly #linkStatus: SharedArrayBuffer;
  readonly #transport: TransportSupervisor;
  readonly #isUnverified: () => boolean;
  readonly #accord: FeatureNegotiation;
  readonly #closeStamps: () => Promise<void>;
  readonly #members: MembershipChanges;
  readonly #availability: AvailabilityLog;
  #endpoint: NodeEndpoint | undefined;
  /** Hears what the other nodes say of themselves. */
  onNews: ((member: number, bytes: Uint8Array) => void) | undefined;

  constructor(parts: NodeParts) {
    super(parts);
    this.#config = parts.config;
    this.#availability = new AvailabilityLog(parts.config.logger, () => this.#memberView());
    this.on('leader', (change) => this.#availability.onLeader(change));
    this.#accord = parts.accord;
    this.#linkStatus = parts.memory.linkStatus;
    this.#transport = parts.makeTransport(this);
    this.#isUnverified = parts.isUnverified;
    this.#closeStamps = parts.closeStamps;
    this.#members = parts.makeMembers({
      post: (group, message) => this.slot(HERE, group).post(message),
      postEach: (message) => {
        for (const slot of this.workers.slots) slot.post(message(slot.worker));
      },
      transport: (message) => this.#transport.post(message),
      isUp: (place) => readLinkStatus(this.#linkStatus, place).state === 'up',
      slots: () => {
        const slots = Array.from(
          { length: parts.config.shards },
          (_, shard) => this.router.statusOf(shard, HERE).commit,
        );
        return slots.reduce((sum, commit) => sum + commit, 0);
      },
      warn: (text) => this.warn(text),
    });
  }

  /** Called once by `openNode`, when the workers run: listens to the other nodes, and to clients where an endpoint is configured. */
  async join(): Promise<void> {
    await this.#transport.start();
    this.rollout?.update();
    this.#endpoint = await openNodeEndpoint(this, this.#config, (text) => this.warn(text));
  }

  override get routing(): Routing | Promise<Routing> {
    return this.#accord.routing;
  }

  override shardOf(key: string): number {
    return this.#accord.shardOf(key);
  }

  protected override holdCall(key: string, command?: Uint8Array, options?: ProposeOptions): Promise<void> | undefined {
    if (this.#accord.mustWait(key, command)) return this.#agreed(options);
    return command === undefined ? undefined : this.rollout?.hold(command, options, this.#config.timeoutMs);
  }

  override versionRefusalOf(command: Uint8Array): SynodError | undefined {
    return this.rollout?.refusalOf(command);
  }

  #agreed(options: ProposeOptions = {}): Promise<void> {
    return this.#accord.decided(options, this.#config.timeoutMs);
  }

  /** Where the client endpoint answers; undefined where there is none. */
  get clientUrl(): string | undefined {
    return this.#endpoint?.url || undefined;
  }

  /** The `redis://` or `rediss://` URL for Redis clients; undefined unless `resp.listen` is set. */
  get respUrl(): string | undefined {
    return this.#endpoint?.respUrl;
  }

  /** What the client endpoint counts, as Prometheus text; '' where there is none. */
  clientMetrics(): string {
    return this.#endpoint?.metrics() ?? '';
  }

  /** The members as others of this process look them up. */
  get entries(): readonly MemberEntry[] {
    return this.#members.entries;
  }

  /** Of this node among them. */
  get place(): number {
    return this.topology.hosted[HERE];
  }

  /** Id of this node. */
  get id(): number {
    return this.#config.id;
  }

  /**
   * Resolves when this node knows a leader of every shard and, unless it is a standby, votes in every shard. Only then
   * is it safe to stop another member. Calls need not wait for it.
   *
   * @param timeoutMs How long to wait, in milliseconds. The default is the `startTimeoutMs` setting.
   * @throws {SynodError} `ERR_SYNOD_NO_LEADER`: in time, a shard had no leader or this node had not caught up.
   */
  async ready(timeoutMs = this.#config.startTimeoutMs): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (let shard = 0; shard < this.#config.shards; ) {
      const isLed = this.router.leaderOf(shard) >= 0 && !this.#accord.isOpen;
      if (isLed || this.failureOf(shard) !== undefined) {
        shard += 1;
        continue;
      }
      if (performance.now() > deadline) throw noLeader(shard);
      await this.nextWake();
    }
    for (let shards = this.#withoutVote(); shards.length > 0; shards = this.#withoutVote()) {
      if (this.isClosing) throw closed();
      if (performance.now() > deadline) throw noVote(this.id, shards);
      await delay(5);
    }
  }

  status(): NodeStatus {
    const { topology, router, workers } = this;
    const parts = { durability: this.#config.durability, topology, router, slots: workers.slots };
    const { epoch, isChanging, members, removed } = this.#members;
    const status = describeNode(parts, this.#config, this.#transport.address);
    const own = { links: this.links, withoutVote: this.#withoutVote(), calls: this.callStatus };
    return { ...status, ...this.rollout?.status, ...own, epoch, isChanging, members, removed };
  }

  #withoutVote(): number[] {
    const roles = this.#statuses().map(({ role }) => ROLES[role] ?? 'starting');
    return shardsWithoutVote({ id: this.id, members: this.#members.members }, roles, this.#isUnverified());
  }

  #memberView(): MemberView {
    return { id: this.id, members: this.#members.members, links: this.links };
  }

  protected override timeoutCause(shard: number): string | undefined {
    return describeLostMajority(this.#memberView()) ?? super.timeoutCause(shard);
  }

  /** To the other members: whoever left may still have a link, which is nobody's concern. */
  get links(): LinkStatus[] {
    const { members } = this.#members;
    return describeLinks(this.topology, this.#linkStatus).filter(({ node }) => members.some(({ id }) => id === node));
  }

  /**
   * Makes exactly these nodes the members, while the cluster goes on; resolves once every shard has them. A new node is started with `join: true` before.
   * May be repeated, at any node. Rejects with ERR_SYNOD_MEMBERS where that cannot be, with ERR_SYNOD_MEMBERS_BUSY while another change is under way.
   */
  changeMembers(members: MembersWanted, options?: ChangeOptions): Promise<void> {
    return this.#members.change(members, options);
  }

  /** `status()` as Prometheus text. */
  metrics(): string {
    return renderMetrics(samplesOf(this.status()));
  }

  /** Hands a shard that this node leads to another node, by id; `last` as for a cluster. */
  transferLeadership(shard: number, nodeId: number, last?: Uint8Array): void {
    checkBytes(last, this.#config);
    const { members } = this.#members;
    const member = members.some(({ id }) => id === nodeId) ? this.topology.nodeIds.indexOf(nodeId) : -1;
    if (!this.#isShard(shard)) throw noSuch(shard, this.id);
    if (member < 0) throw noMember(nodeId, members);
    const leader = this.router.leaderOf(shard);
    if (leader < 0) throw noLeader(shard);
    if (leader !== this.topology.hosted[HERE]) {
      throw new SynodError(
        'ERR_SYNOD_NO_LEADER',
        `Shard ${shard} is led by node ${this.topology.nodeIds[leader]}: ask it there.`,
      );
    }
    this.slot(HERE, shard).post({ kind: 'transfer', groupId: shard, memberIndex: member, last });
  }

  /** This node's replica of the shard takes a snapshot as soon as it can. */
  snapshot(shard: number): void {
    if (!this.#isShard(shard)) throw noSuch(shard, this.id);
    this.snapshotLocal(shard);
  }

  /** Asks this node's own machine, whatever it has applied: for audits. */
  inspect(shard: number, query: Uint8Array): Promise<Inspection> {
    if (!this.#isShard(shard)) return Promise.reject(noSuch(shard, this.id));
    return this.inspectLocal(shard, HERE, query);
  }

  /** Ends a worker's thread as a crash would: for drills. Supervision brings it back. */
  terminateWorker(worker: number): void {
    this.terminateLocal(HERE, worker);
  }

  /** Reads the certificate files again now; changed files are noticed by themselves within seconds. */
  reloadTls(): void {
    this.#transport.post({ kind: 'reloadTls' });
    this.#endpoint?.reloadTls().catch((error: unknown) => this.warn(String(error)));
  }

  tellTransport(message: TransportControl): void {
    this.#transport.post(message);
  }

  /** The disk had gone back: no worker goes on with what it read there. Resolves once their threads are gone. */
  async beginAnew(): Promise<void> {
    await Promise.all(this.workers.slots.map((slot) => slot.beginAnew()));
  }

  override onWorkerMessage(slot: WorkerSlot, message: WorkerMessage): void {
    if (message.kind === 'members') this.#members.onGroup(message);
    else super.onWorkerMessage(slot, message);
    if (message.kind === 'members') this.rollout?.update();
  }

  /** What the transport worker reports. */
  onTransportMessage(message: TransportMessage): void {
    if (message.kind === 'warning') this.warn(message.message);
    else if (message.kind === 'refused') this.warn(message.message);
    else if (message.kind === 'link') this.#onLink(message);
    else if (message.kind === 'told') this.#onTold(message);
    else if (message.kind === 'machine') this.rollout?.onHandshake(message.nodeId, message.level, message.machine);
    else if (message.kind === 'news') this.#onNews(message.memberIndex, message.bytes);
  }

  #onNews(member: number, bytes: Uint8Array): void {
    if (this.rollout?.onNews(this.topology.nodeIds[member] ?? 0, bytes) !== true) this.onNews?.(member, bytes);
  }

  protected override announceMachine(machine: AnnouncedMachine): void {
    this.#transport.post({ kind: 'machine', machine });
  }

  protected override otherMembers(): number[] {
    return this.#members.members.map(({ id }) => id).filter((id) => id !== this.id);
  }

  #onTold(message: Extract<TransportMessage, { kind: 'told' }>): void {
    const { memberIndex, keys, level } = message;
    const decided = this.#accord.heard(this.topology.nodeIds[memberIndex] ?? 0, keys, level);
    if (decided !== undefined) this.#transport.post({ kind: 'keys', keys: decided });
    this.rollout?.update();
  }

  /** Says something to another node's handle; lost where the link is down. */
  override sendNews(memberIndex: number, bytes: Uint8Array): void {
    this.#transport.post({ kind: 'news', memberIndex, bytes });
  }

  /** A peer whose process is gone is suspected at once: its groups need no time-out to elect another leader. */
  #onLink({ memberIndex, isUp, transport, reason }: Extract<TransportMessage, { kind: 'link' }>): void {
    const change = { node: this.topology.nodeIds[memberIndex] ?? 0, isUp, transport, reason };
    this.tell('link', change);
    this.#availability.onLink(change);
    if (isUp) return;
    for (const slot of this.workers.slots) slot.post({ kind: 'suspect', memberIndex });
  }

  /** As that of a cluster; what the client endpoint has taken is answered meanwhile. */
  override async close(): Promise<void> {
    this.#availability.close();
    this.#members.close(closed());
    await Promise.all([super.close(), this.#endpoint?.close(this.#config.closeTimeoutMs)]);
  }

  protected override async stopWorkers(): Promise<void> {
    await this.#handOver();
    await super.stopWorkers();
    await this.#closeStamps();
    await this.#transport.close();
  }

  /** Others lead what this node leads before it stops, so that no client waits for an election. Bounded: there may be nobody who can. */
  async #handOver(): Promise<void> {
    const start = performance.now();
    const led = this.#statuses().filter(({ role }) => role === ROLE_LEADER);
    let asked = 0;
    while (this.#awaitsSuccessor(led) && performance.now() < start + HAND_OVER_MS) {
      if (performance.now() >= start + (asked * HAND_OVER_MS) / 5) {
        for (const slot of this.workers.slots) slot.post({ kind: 'handOver' });
        asked += 1;
      }
      await delay(1);
    }
  }

  /** A successor counts once it has said that it leads: before that it still asks for votes. */
  #awaitsSuccessor(led: readonly StatusReader[]): boolean {
    const isLed = ({ role, leaderHint }: StatusReader): boolean => role !== ROLE_LEADER && leaderHint >= 0;
    const isUp = this.topology.nodeIds.some((_, member) => readLinkStatus(this.#linkStatus, member).state === 'up');
    return isUp && !led.every(isLed);
  }

  #statuses(): StatusReader[] {
    return Array.from({ length: this.#config.shards }, (_, shard) => this.router.statusOf(shard, HERE));
  }

  #isShard(shard: number): boolean {
    return Number.isInteger(shard) && shard >= 0 && shard < this.#config.shards;
  }
}

function noLeader(shard: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_NO_LEADER',
    `Shard ${shard} has no leader that this node knows of: are a majority of the members up and reachable?`,
  );
}

function noVote(id: number, shards: readonly number[]): SynodError {
  return new SynodError(
    'ERR_SYNOD_NO_LEADER',
    `Node ${id} does not vote in ${listOf('shard', shards)} yet. Keep the other members running, and wait again.`,
  );
}

function noMember(nodeId: number, members: readonly { id: number }[]): SynodError {
  const ids = members.map(({ id }) => id).join(', ');
  return new SynodError('ERR_SYNOD_CONFIG', `There is no node ${nodeId}: members are ${ids}.`);
}

function noSuch(shard: number, nodeId: number): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', `There is no shard ${shard} at node ${nodeId}: shards count from 0.`);
}
