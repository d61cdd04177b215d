/**
 * The scheduler of a worker that hosts several WALs. It polls frames once and dispatches each to its group's WAL. Each
 * WAL's own scheduler (scheduler.ts) does the rest.
 *
 *   links ─▶ frame ─▶ group ─▶ its WAL's GroupScheduler          iteration: begin all │ frames │ finish all
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { GroupId, MemberIndex } from '../../base/types.ts';
import { FRAME_GROUP_WORD, isFrame } from '../../transport/frame.ts';
import type { FrameHandler, Transport } from '../../transport/transport.ts';
import type { GroupRunner } from './group-runner.ts';
import type { Agreement } from './protocol.ts';
import { framesPerTurn, type GroupScheduler, type Scheduler } from './scheduler.ts';

export class MultiWalScheduler implements Scheduler {
  readonly groups: readonly GroupRunner[];
  readonly #transport: Transport;
  readonly #hosts: readonly GroupScheduler[];
  readonly #hostOf: (GroupScheduler | undefined)[] = [];
  readonly #onFrame: FrameHandler;
  /** The number of frames that were malformed or addressed to no group of this worker. */
  refused = 0;

  constructor(transport: Transport, hosts: readonly GroupScheduler[]) {
    assert(hosts.length > 0, 'a worker must host at least one log');
    this.#transport = transport;
    this.#hosts = hosts;
    this.groups = hosts.flatMap((host) => host.groups);
    for (const host of hosts) for (const { groupId } of host.groups) this.#hostOf[groupId] = host;
    this.#onFrame = (words, bytes, offset, size) => this.#dispatch(words, bytes, offset, size);
  }

  group(id: GroupId): GroupRunner | undefined {
    return this.#hostOf[id]?.group(id);
  }

  get isQuiet(): boolean {
    return this.#hosts.every((host) => host.isQuiet);
  }

  get wakeAtMs(): number {
    return this.#hosts.reduce((first, host) => Math.min(first, host.wakeAtMs), Number.POSITIVE_INFINITY);
  }

  takeCompleted(): number {
    let completed = 0;
    for (let i = 0; i < this.#hosts.length; i++) completed += (this.#hosts[i] as GroupScheduler).takeCompleted();
    return completed;
  }

  doWork(): number {
    let awake = 0;
    for (let i = 0; i < this.#hosts.length; i++) {
      const host = this.#hosts[i] as GroupScheduler;
      host.beginTurn();
      awake += host.active.length;
    }
    let work = this.#transport.poll(this.#onFrame, framesPerTurn(awake));
    for (let i = 0; i < this.#hosts.length; i++) work += (this.#hosts[i] as GroupScheduler).finishTurn();
    return work;
  }

  tick(): void {
    for (let i = 0; i < this.#hosts.length; i++) (this.#hosts[i] as GroupScheduler).tick();
  }

  paused(): void {
    for (let i = 0; i < this.#hosts.length; i++) (this.#hosts[i] as GroupScheduler).paused();
  }

  suspect(member: MemberIndex): void {
    for (let i = 0; i < this.#hosts.length; i++) (this.#hosts[i] as GroupScheduler).suspect(member);
  }

  agreeOnMachine(agreement: Agreement): void {
    for (let i = 0; i < this.#hosts.length; i++) (this.#hosts[i] as GroupScheduler).agreeOnMachine(agreement);
  }

  stop(group: GroupRunner, error: unknown): void {
    const host = this.#hostOf[group.groupId];
    assert(host !== undefined, 'the group must be hosted by this worker');
    host.stop(group, error);
  }

  #dispatch(words: Int32Array, bytes: Uint8Array, offset: number, size: number): void {
    const isWhole = isFrame(words, offset >> 2, size);
    const host = isWhole ? this.#hostOf[words[(offset >> 2) + FRAME_GROUP_WORD]] : undefined;
    if (host === undefined) this.refused += 1;
    else host.onFrame(words, bytes, offset, size);
  }
}
