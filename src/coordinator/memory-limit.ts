/**
 * Sets the limit of the state's memory, and warns the operator as the state approaches it. Every member applies every
 * command, so the member with the smallest budget sets the limit for all. Nodes tell each other the limits that they
 * know whenever a link comes up. A member that is down keeps its limit, because it has to catch up later.
 *
 * A member whose buffers or address space leave less than its limit also announces that room, at every check. The room
 * is soon forgotten, so that a member that died of its shortage does not stop the others.
 *
 * Members also announce what they can keep on disk. What is cold here counts as used memory if it exceeds the disk of a
 * member with `coldBytesMax`, or the spare memory of one without.
 */
import { roomForState } from '../platform/address-space.ts';
import { BY_ADDRESS_SPACE, type MemoryGauge } from '../rings/memory-gauge.ts';
import { describeFull, describeNear, describeNearCold } from './calls/state-full.ts';

const CHECK_MS = 1000;
const ADDRESS_SPACE_CHECK_MS = 100;
/** An announced room is forgotten after this many checks. */
const ROOM_CHECKS = 3;
/** A warning is given above the first share of the limit, and not again until the state was below the second. */
const WARN_SHARE = 0.8;
const CALM_SHARE = 0.7;

export interface MemoryLimitPorts {
  /** This node's id. */
  id: number;
  /** The ids of the members in other processes. */
  others(): readonly number[];
  send(nodeId: number, message: LimitsMessage): void;
  warn(text: string): void;
  shards: number;
  coldBytesMax?: number;
  /** Whether some shard rejects commands that may grow the state, and the most that the state can hold. */
  state: { readonly isFull: boolean; readonly capacityBytes: number; readonly cold?: { isFull: boolean } };
}

export interface LimitsMessage {
  stateLimits: [id: number, limit: number][];
  /** What the sender leaves for the state without buffers. It may be negative. */
  room?: number | undefined;
  /** What the nodes in `stateLimits` can keep on disk. A node without the setting, or of 0.14, has no entry. */
  coldLimits?: [id: number, limit: number][];
}

export class MemoryLimit {
  readonly #gauge: MemoryGauge;
  readonly #ports: MemoryLimitPorts;
  /** The limit that each node's own budget allows, by node id. 0 means no limit. */
  readonly #limits = new Map<number, number>();
  /** What each node can keep on disk, by node id. */
  readonly #coldLimits = new Map<number, number>();
  readonly #rooms = new Map<number, { bytes: number; checksLeft: number }>();
  /** The peers that are linked and understand announcements. */
  readonly #listeners = new Set<number>();
  #warned: 'nothing' | 'near' | 'full' = 'nothing';
  /** The limit that this process's budget allows, and the one that its address space allows now. */
  readonly #byBudget: number;
  #byAddressSpace = Number.POSITIVE_INFINITY;
  readonly #timers: NodeJS.Timeout[] = [];

  /** The gauge must hold the limit of this process. */
  constructor(gauge: MemoryGauge, ports: MemoryLimitPorts) {
    this.#gauge = gauge;
    this.#ports = ports;
    this.#byBudget = gauge.limitBytes;
    this.#limits.set(ports.id, gauge.limitBytes);
    this.#measureCold();
    gauge.setColdLimit(ports.coldBytesMax ?? 0);
  }

  /** Call it once the workers have loaded the state. `room` tells what the address space leaves for its growth. */
  start(room = roomForState()): void {
    const first = this.#gauge.usedBytes;
    // Deletes return no address space.
    let peak = first;
    const measure = (): void => {
      peak = Math.max(peak, this.#gauge.usedBytes);
      this.#byAddressSpace = Math.max(1, Math.ceil(first + room(peak - first)));
      this.#adoptSmallest();
    };
    measure();
    this.#limits.set(this.#ports.id, this.#ownLimit);
    if (Number.isFinite(this.#byAddressSpace)) this.#timers.push(setInterval(measure, ADDRESS_SPACE_CHECK_MS).unref());
    this.#timers.push(setInterval(() => this.check(), CHECK_MS).unref());
  }

  close(): void {
    for (const timer of this.#timers) clearInterval(timer);
  }

  /** Tells a linked peer the limits, and keeps it informed until `forget` is called. */
  announce(nodeId: number): void {
    this.#listeners.add(nodeId);
    const known = [this.#ports.id, ...this.#ports.others()].filter((id) => this.#limits.has(id));
    const stateLimits = known.map((id): [number, number] => [id, this.#limits.get(id) as number]);
    const coldLimits = [...this.#coldLimits].filter(([id]) => known.includes(id));
    this.#ports.send(nodeId, { stateLimits, room: this.#reducedRoom(), ...(coldLimits.length > 0 && { coldLimits }) });
  }

  forget(nodeId: number): void {
    this.#listeners.delete(nodeId);
  }

  onPeerMessage(nodeId: number, { stateLimits, room, coldLimits = [] }: LimitsMessage): void {
    try {
      if (Number.isSafeInteger(room)) this.#rooms.set(nodeId, { bytes: room as number, checksLeft: ROOM_CHECKS });
      else this.#rooms.delete(nodeId);
      // What the sender says of a third node may be older than what that node has said itself.
      for (const [id, limit] of stateLimits) {
        if (!Number.isSafeInteger(limit) || (id !== nodeId && this.#limits.has(id))) continue;
        this.#limits.set(id, limit);
        const coldLimit = coldLimits.find(([other]) => other === id)?.[1] ?? 0;
        if (Number.isSafeInteger(coldLimit) && coldLimit > 0) this.#coldLimits.set(id, coldLimit);
        else this.#coldLimits.delete(id);
      }
    } catch {
      // A malformed message is ignored, as if it had been lost.
    }
    this.#adoptSmallest();
  }

  /** Follows changes of the members, and warns once each time that the state nears or reaches the limit. */
  check(): void {
    for (const [id, room] of this.#rooms) if (--room.checksLeft === 0) this.#rooms.delete(id);
    if (this.#measureCold() || this.#reducedRoom() !== undefined)
      for (const id of this.#ports.others()) if (this.#listeners.has(id)) this.announce(id);
    this.#adoptSmallest();
    const gauge = this.#gauge;
    const { isFull, capacityBytes } = this.#ports.state;
    const share = capacityBytes === 0 ? 0 : gauge.usedBytes / capacityBytes;
    const coldShare = gauge.coldBytes / Math.max(1, gauge.coldLimitBytes);
    if (isFull) this.onFull();
    else if (Math.max(share, coldShare) >= WARN_SHARE && this.#warned === 'nothing') {
      this.#ports.warn(
        share >= WARN_SHARE ? describeNear(gauge, capacityBytes, this.#ports.shards) : describeNearCold(gauge),
      );
      this.#warned = 'near';
    } else if (Math.max(share, coldShare) < CALM_SHARE) this.#warned = 'nothing';
  }

  /** Notes what this node can keep on disk, which is what it has if its disk is full. Returns true if that has changed. */
  #measureCold(): boolean {
    const { id, coldBytesMax = 0, state } = this.#ports;
    if (coldBytesMax === 0) return false;
    const before = this.#coldLimits.get(id);
    this.#coldLimits.set(id, state.cold?.isFull === true ? Math.max(1, this.#gauge.coldBytes) : coldBytesMax);
    return this.#coldLimits.get(id) !== before;
  }

  /** Finds what the members can hold beyond the common `limit`: on disk, or without the setting in the rest of their memory. */
  #adoptColdLimits(limit: number): void {
    let [diskBytes, spareBytes] = [this.#coldLimits.get(this.#ports.id) ?? 0, Number.POSITIVE_INFINITY];
    for (const id of this.#ports.others()) {
      const [onDisk, inMemory = 0] = [this.#coldLimits.get(id), this.#limits.get(id)];
      if (onDisk !== undefined) diskBytes = Math.min(diskBytes, onDisk);
      else if (inMemory > 0) spareBytes = Math.min(spareBytes, Math.max(0, inMemory - limit));
    }
    this.#gauge.setColdLimit(diskBytes, spareBytes);
  }

  /** Warns that commands are rejected, unless that is known. */
  onFull(): void {
    if (this.#warned === 'full') return;
    this.#warned = 'full';
    this.#ports.warn(describeFull(this.#gauge));
  }

  get #ownLimit(): number {
    return Math.min(this.#byBudget, this.#byAddressSpace);
  }

  /** Returns what this process leaves for the state without buffers, if that is less than its budget allows. */
  #reducedRoom(): number | undefined {
    const room = this.#ownLimit - this.#gauge.bufferBytes;
    return this.#byBudget > 0 && room < this.#byBudget ? room : undefined;
  }

  /** Returns the limit that a peer sets for this process's gauge, which counts the local buffers instead of the peer's. */
  #limitOf(nodeId: number): number {
    const limit = this.#limits.get(nodeId) ?? 0;
    const room = this.#rooms.get(nodeId);
    return room === undefined ? limit : Math.min(limit, Math.max(1, room.bytes + this.#gauge.bufferBytes));
  }

  #adoptSmallest(): void {
    let limit = this.#ownLimit;
    let limiter = limit < this.#byBudget ? BY_ADDRESS_SPACE : 0;
    for (const id of this.#ports.others()) {
      const theirs = this.#limitOf(id);
      if (theirs > 0 && (limit === 0 || theirs < limit)) [limit, limiter] = [theirs, id];
    }
    this.#gauge.setLimit(limit, limiter);
    this.#adoptColdLimits(limit);
  }
}
