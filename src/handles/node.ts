/**
 * The handle that `openNode` returns. A node hosts one replica of every group and reaches the other nodes through its
 * transport worker. It has the same calls as a cluster.
 */

import { setTimeout as delay, setImmediate as turn } from 'node:timers/promises';
import type { NodeEndpoint } from '../api/net/endpoints.ts';
import { refuseOptions } from '../api/option-names.ts';
import { renderMetrics, samplesOf } from '../api/status/prometheus.ts';
import type { LinkStatus, NodeStatus } from '../api/status/status.ts';
import { SynodError } from '../base/errors.ts';
import { withoutQuote } from '../base/machine-quotes.ts';
import { isUndefinedIn, undefinedOption } from '../base/undefined-option.ts';
import { closed } from '../coordinator/calls/errors.ts';
import { checkBytes, invalidOption } from '../coordinator/calls/validate.ts';
import type { Coordinator, NodeCoordinator } from '../coordinator/coordinator.ts';
import type { ChangeOptions, MembersWanted } from '../coordinator/membership/changes.ts';
import type { PeerHandlers } from '../coordinator/peer-messages.ts';
import { HERE, type Peers } from '../coordinator/peers.ts';
import { awaitReady, noLeader, ReadyLimit } from '../coordinator/readiness.ts';
import type { Inspection } from '../coordinator/workers/inspections.ts';
import type { RollingResharding } from '../resharding/nodes/rolling.ts';
import type { Pause } from '../resharding/pause.ts';
import { Engine } from './engine.ts';

/** One node of a cluster, as returned by `openNode`. */
export class Node extends Engine {
  /** @internal The servers for remote clients, if any are configured. */
  endpoint: NodeEndpoint | undefined;
  /** @internal Receives the other nodes' health reports, and their requests for one. */
  onPeerStatus: PeerHandlers['status'] = () => {};
  /** @internal Called if the node closes by itself, because it cannot open its directory after a pause. */
  onFailure: (error: unknown) => void = () => {};
  /** @internal Undefined if the node has no directory. */
  rolling: RollingResharding | undefined;

  /** @internal */
  constructor(coordinator: Coordinator) {
    super(coordinator);
    this.#listenToPeers();
  }

  #listenToPeers(): void {
    this.peers.handlers.status = (from, message) => this.onPeerStatus(from, message);
    this.peers.onLinkUp = () => this.rolling?.onLinkUp();
    // A client learns the routing when it connects.
    this.coordinator.onRoutingChange = () =>
      void this.endpoint?.suspend(this.peers.config.closeTimeoutMs).then(() => this.endpoint?.resume());
  }

  /** @internal Lets `rolling` pause this handle and replace its coordinator. */
  followWishes(): void {
    this.rolling?.start({
      coordinator: () => this.coordinator as NodeCoordinator,
      pause: () => this.pause,
      drain: (pause) => this.#drain(pause),
      resume: (next) => this.#resume(next),
      fail: (error) => {
        const { code, message } = error as SynodError;
        const text = `The node closes, because it cannot continue after resharding. Start it again. ${message}`;
        this.coordinator.reporter.error('warning', { code }, text, code);
        this.coordinator.reporter.tell('warning', text);
        const report = (): void => this.onFailure(error);
        this.close().then(report, report);
      },
    });
  }

  async #drain(pause: Pause): Promise<void> {
    const limitMs = (): number => Math.min(this.peers.config.closeTimeoutMs, pause.deadline - performance.now());
    pause.status = this.peers.status();
    this.pause = pause;
    // The clients of a connection have learned the old shard count. A Redis script needs further calls to finish.
    await this.endpoint?.suspend(Math.max(0, limitMs()));
    // In a new turn of the event loop, no store holds puts that it has grouped by the old shards.
    await turn();
    const retired = this.coordinator.retire(performance.now() + limitMs());
    this.endpoint?.resume();
    await retired;
  }

  #resume(next: NodeCoordinator): void {
    this.useCoordinator(next);
    this.#listenToPeers();
  }

  /** @internal */
  get peers(): Peers {
    return (this.coordinator as NodeCoordinator).peers;
  }

  /** The URL of the HTTP endpoint for clients; undefined unless `client.listen` is set. */
  get clientUrl(): string | undefined {
    return this.endpoint?.url || undefined;
  }

  /** The `redis://` or `rediss://` URL for Redis clients; undefined unless `resp.listen` is set. */
  get respUrl(): string | undefined {
    return this.endpoint?.respUrl;
  }

  /** This node's id. */
  get id(): number {
    return this.peers.config.id;
  }

  /**
   * Resolves when this node knows a leader of every shard and, unless it is a standby, votes in every shard. Only then
   * is it safe to stop another member. Calls need not wait for it.
   *
   * @param timeoutMs How long to wait, in milliseconds. The default is the `startTimeoutMs` setting, which with
   * `coldBytesMax` restarts as long as the node's lag shrinks.
   * @throws {SynodError} `ERR_SYNOD_NO_LEADER`: in time, a shard had no leader or this node had not caught up.
   * @throws {SynodError} The error of a replica that has stopped, such as `ERR_SYNOD_NONDETERMINISTIC`.
   * @throws {SynodError} `ERR_SYNOD_DIRECTORY_MISMATCH`: the machine cannot be added to the store, because a key begins with `{`.
   * @throws {SynodError} `ERR_SYNOD_CLOSED`: the node was closed before it was ready.
   */
  async ready(timeoutMs?: number): Promise<void> {
    if (timeoutMs !== undefined && (typeof timeoutMs !== 'number' || Number.isNaN(timeoutMs)))
      throw invalidOption('timeoutMs', timeoutMs, 'a number of milliseconds');
    const { startTimeoutMs, coldBytesMax } = this.peers.config;
    const limit = new ReadyLimit(timeoutMs ?? startTimeoutMs, timeoutMs === undefined && coldBytesMax > 0);
    for (let isReady = false; !isReady;) {
      await this.afterPause({ deadline: limit.deadline })?.catch((error: SynodError) => {
        throw error.code === 'ERR_SYNOD_TIMEOUT' ? stillPaused(this.id, this.status()) : error;
      });
      const coordinator = this.coordinator as NodeCoordinator;
      const ready = awaitReady(coordinator, limit);
      await ready.catch((error) => (coordinator.calls.isRetired ? undefined : Promise.reject(error)));
      isReady = !coordinator.calls.isRetired;
    }
    await this.rollout?.install?.verify({ timeout: Math.max(0, limit.deadline - performance.now()) });
  }

  /** Returns this node's view of its shards, workers, links and members. It does not contact other nodes. */
  status(): NodeStatus {
    const status = this.pause?.status === undefined ? this.peers.status() : structuredClone(this.pause.status);
    const reshard = this.rolling?.status;
    return reshard === undefined
      ? status
      : { ...status, reshard: { ...reshard, detail: withoutQuote(reshard.detail) } };
  }

  /**
   * The status of this node's links to the other current members. A link to a removed node is not listed, even if it is
   * still open.
   */
  get links(): LinkStatus[] {
    return this.peers.links;
  }

  /**
   * Replaces the member list of the running cluster, and resolves once every shard has the new members. Start each new
   * node with `join: true` first. The call can be made at any node, and can safely be repeated.
   *
   * @param members The complete new list, including the members that stay.
   * @throws {SynodError} `ERR_SYNOD_MEMBERS` if the change is invalid. Nothing was changed.
   * @throws {SynodError} `ERR_SYNOD_MEMBERS_BUSY` if another change is in progress, or this one did not finish in time.
   * @example
   * await node.changeMembers('1@a:7101,3@c:7101,4@d:7101');
   */
  changeMembers(members: MembersWanted, options?: ChangeOptions): Promise<void> {
    if (this.isClosing) return Promise.reject(closed());
    const refusal = refuseOptions('changeMembers', options, ['standbys', 'epoch', 'timeout']);
    if (refusal !== undefined) return Promise.reject(refusal);
    if (isUndefinedIn(options, 'epoch'))
      return Promise.reject(undefinedOption('epoch', 'Pass status().epoch, or omit it to change any members.'));
    if (this.pause === undefined) return this.peers.members.change(members, options ?? {});
    return Promise.reject(
      new SynodError('ERR_SYNOD_MEMBERS_BUSY', 'The cluster is being resharded. Change its members afterwards.'),
    );
  }

  /** Returns `status()` in the Prometheus text format. */
  metrics(): string {
    return renderMetrics(samplesOf(this.status()));
  }

  /**
   * Transfers a shard that this node leads to another node. The call returns at once, and a `leader` event follows if
   * the leader changes. The request is not repeated. If that node cannot be reached or may not lead, the leader
   * stays, but has no lease until the next election.
   *
   * @param nodeId The id of the new leader.
   * @param last A command that is applied after all other commands of the old leader, or not at all.
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if there is no such shard or member.
   * @throws {SynodError} `ERR_SYNOD_NO_LEADER` if this node does not lead the shard.
   */
  transferLeadership(shard: number, nodeId: number, last?: Uint8Array): void {
    checkBytes(last, this.peers.config, this.calls.isForged);
    const { members } = this.peers.members;
    const member = members.some(({ id }) => id === nodeId) ? this.calls.topology.nodeIds.indexOf(nodeId) : -1;
    if (!this.#isShard(shard)) throw noSuch(shard, this.id);
    if (member < 0) throw noMember(nodeId, members);
    const leader = this.calls.isRetired ? -1 : this.calls.router.leaderOf(shard);
    if (leader < 0) throw noLeader(shard);
    if (leader !== this.calls.topology.hosted[HERE]) {
      throw new SynodError(
        'ERR_SYNOD_NO_LEADER',
        `Shard ${shard} is led by node ${this.calls.topology.nodeIds[leader]}. Send the request to that node.`,
      );
    }
    this.coordinator.slot(HERE, shard).post({ kind: 'transfer', groupId: shard, memberIndex: member, last });
  }

  /**
   * Asks this node's replica of the shard to take a snapshot, without waiting for it.
   *
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if there is no such shard.
   */
  snapshot(shard: number): void {
    if (!this.#isShard(shard)) throw noSuch(shard, this.id);
    if (!this.calls.isRetired) this.coordinator.snapshot(shard);
  }

  /**
   * Queries this node's state machine directly, whatever it has applied so far. Use it to compare replicas.
   *
   * @category Advanced
   */
  inspect(shard: number, query: Uint8Array): Promise<Inspection> {
    if (!this.#isShard(shard)) return Promise.reject(noSuch(shard, this.id));
    return this.coordinator.inspect(shard, HERE, query);
  }

  /**
   * Kills a worker thread, to test how a program handles a crash. The worker is restarted automatically.
   *
   * @category Advanced
   */
  terminateWorker(worker: number): void {
    this.coordinator.terminate(HERE, worker);
  }

  /** Reloads the certificate files now. Changed files are also reloaded automatically within a few seconds. */
  reloadTls(): void {
    this.peers.tellTransport({ kind: 'reloadTls' });
    this.endpoint?.reloadTls().catch((error: unknown) => this.peers.warn(String(error)));
  }

  /**
   * Closes the node. It waits up to `closeTimeoutMs` for calls in flight, including those of remote clients, transfers
   * its leaderships, and releases the data directory.
   */
  override async close(): Promise<void> {
    this.peers.beginClose();
    const deadline = this.closeDeadline();
    const endpointClosed = this.endpoint?.close(this.peers.config.closeTimeoutMs);
    // A Redis script needs a further call to commit, so the handle stays open until such commands have finished.
    while (this.endpoint?.isBusy === true && performance.now() < deadline) await delay(1);
    await Promise.all([super.close(), endpointClosed]);
  }

  /** @internal */
  protected override async leave(deadline: number): Promise<void> {
    const ended = this.rolling?.close();
    if (this.pause !== undefined) await ended;
    if (this.pause === undefined) return super.leave(deadline).finally(() => ended);
    this.coordinator.dismissThreads();
    await this.closeMonitor();
  }

  #isShard(shard: number): boolean {
    return Number.isInteger(shard) && shard >= 0 && shard < this.peers.config.shards;
  }
}

function stillPaused(id: number, { reshard }: NodeStatus): SynodError {
  return new SynodError('ERR_SYNOD_NO_LEADER', `Node ${id} is being resharded (${reshard?.detail}). Wait again.`);
}

function noMember(nodeId: number, members: readonly { id: number }[]): SynodError {
  const ids = members.map(({ id }) => id).join(', ');
  return new SynodError('ERR_SYNOD_CONFIG', `There is no node ${nodeId}. The members are ${ids}.`);
}

function noSuch(shard: number, nodeId: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_CONFIG',
    `There is no shard ${shard} at node ${nodeId}. Shards are numbered from 0.`,
  );
}
