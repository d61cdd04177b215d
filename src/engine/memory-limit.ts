/**
 * Sets the limit of the state's memory, and warns the operator as the state approaches it. Every member applies every
 * command, so the member with the smallest budget sets the limit for all. Nodes tell each other the limits that they
 * know whenever a link comes up. A member that is down keeps its limit, because it has to catch up later.
 */
import { roomForState } from '../platform/address-space.ts';
import { BY_ADDRESS_SPACE, type MemoryGauge } from '../platform/memory/memory-gauge.ts';
import { describeUse, REMEDY } from './calls/state-full.ts';

/** The protocol level from which a peer understands the announcement of limits. */
export const MEMORY_LIMIT_LEVEL = 4;

const PREFIX = Buffer.from('{"stateLimits":');
const CHECK_MS = 1000;
/** A warning is given above the first share of the limit, and not again until the state was below the second. */
const WARN_SHARE = 0.8;
const CALM_SHARE = 0.7;

export interface MemoryLimitPorts {
  /** This node's id. */
  id: number;
  /** The ids of the members in other processes. */
  others(): readonly number[];
  send(nodeId: number, bytes: Uint8Array): void;
  warn(text: string): void;
}

export class MemoryLimit {
  readonly #gauge: MemoryGauge;
  readonly #ports: MemoryLimitPorts;
  /** The limit that each node's own budget allows, by node id. 0 means no limit. */
  readonly #limits = new Map<number, number>();
  #warned: 'nothing' | 'near' | 'full' = 'nothing';
  #ownLimiter = 0;
  #timer: NodeJS.Timeout | undefined;

  /** The gauge must hold the limit of this process. */
  constructor(gauge: MemoryGauge, ports: MemoryLimitPorts) {
    this.#gauge = gauge;
    this.#ports = ports;
    this.#limits.set(ports.id, gauge.limitBytes);
  }

  /** Call it once the workers have loaded the state. `roomBytes` is what the address space leaves for its growth. */
  start(roomBytes = roomForState()): void {
    const { id } = this.#ports;
    const most = Math.ceil(this.#gauge.usedBytes + roomBytes);
    if (most < (this.#limits.get(id) ?? 0)) {
      this.#limits.set(id, most);
      this.#ownLimiter = BY_ADDRESS_SPACE;
      this.#adoptSmallest();
    }
    this.#timer = setInterval(() => this.check(), CHECK_MS).unref();
  }

  close(): void {
    clearInterval(this.#timer);
  }

  announce(nodeId: number): void {
    const known = [this.#ports.id, ...this.#ports.others()].filter((id) => this.#limits.has(id));
    const stateLimits = known.map((id) => [id, this.#limits.get(id)]);
    this.#ports.send(nodeId, Buffer.from(JSON.stringify({ stateLimits })));
  }

  /** Handles a message from another node. Returns false if the message is not about limits. */
  onPeerMessage(nodeId: number, bytes: Uint8Array): boolean {
    if (Buffer.compare(bytes.subarray(0, PREFIX.length), PREFIX) !== 0) return false;
    try {
      const { stateLimits } = JSON.parse(Buffer.from(bytes).toString()) as { stateLimits: [number, number][] };
      // What the sender says of a third node may be older than what that node has said itself.
      for (const [id, limit] of stateLimits)
        if (Number.isSafeInteger(limit) && (id === nodeId || !this.#limits.has(id))) this.#limits.set(id, limit);
    } catch {
      // A malformed message is ignored, as if it had been lost.
    }
    this.#adoptSmallest();
    return true;
  }

  /** Follows changes of the members, and warns once each time that the state nears or reaches the limit. */
  check(): void {
    this.#adoptSmallest();
    const gauge = this.#gauge;
    const share = gauge.limitBytes === 0 ? 0 : gauge.usedBytes / gauge.limitBytes;
    if (gauge.isFull) this.onFull();
    else if (share >= WARN_SHARE && this.#warned === 'nothing') {
      this.#ports.warn(`${describeUse(gauge)} At the limit, commands that may grow it are rejected. ${REMEDY}`);
      this.#warned = 'near';
    } else if (share < CALM_SHARE) this.#warned = 'nothing';
  }

  /** Warns that commands are rejected, unless that is known. */
  onFull(): void {
    if (this.#warned === 'full') return;
    this.#warned = 'full';
    this.#ports.warn(`${describeUse(this.#gauge)} Commands that may grow the state are rejected. ${REMEDY}`);
  }

  #adoptSmallest(): void {
    let limit = this.#limits.get(this.#ports.id) ?? 0;
    let limiter = this.#ownLimiter;
    for (const id of this.#ports.others()) {
      const theirs = this.#limits.get(id) ?? 0;
      if (theirs > 0 && (limit === 0 || theirs < limit)) [limit, limiter] = [theirs, id];
    }
    this.#gauge.setLimit(limit, limiter);
  }
}
