/**
 * Hands a group's pending messages to the relay on the application thread (coordinator/relay), once a quorum has
 * confirmed the state from which they were read. A replica that has diverged therefore cannot send into another shard.
 *
 *   outbox ─ collect ─▶ parcels ─ confirmed ─▶ relay ─ 'relayed' ─▶ the channel is free for its next parcel
 *
 * The leader does this as soon as it has applied a send. Its node may be unable to write to the target, so a follower
 * does the same for a channel that has not moved for a while.
 */
import type { MessageSource } from '../../machine/hosted-machine.ts';
import type { StatusWriter } from '../../rings/status-block.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { Parcel, WorkerMessage } from './protocol.ts';

/** The size of a command that delivers messages, and the most such commands that one channel has in flight. */
const COMMAND_BYTES = 1 << 16;
const COMMANDS_PER_PARCEL = 16;
/** The most messages in a parcel until the relay knows what they cost. */
const FIRST_MESSAGES = 64;
/** A follower takes over a channel that has not moved for this many election timeouts. */
const TAKEOVER_TIMEOUTS = 4;

export interface CourierParts {
  driver: GroupDriver;
  source: MessageSource;
  status: Pick<StatusWriter, 'setMessages' | 'setMessageUs'>;
  /** The largest command that the application thread can send. */
  payloadBytesMax: number;
  post(message: WorkerMessage): void;
}

export class Courier {
  readonly #parts: CourierParts;
  readonly #outbox: MessageSource['outbox'];
  /** The targets whose parcel waits for confirmation or is being relayed. */
  readonly #busy = new Set<number>();
  /** The targets whose last parcel did not get through. Their next one is only a trial. */
  readonly #stalled = new Set<number>();
  #unconfirmed: { parcels: Parcel[]; restores: number } | undefined;
  /** The outbox's count of sent messages when it was last looked at, or -1 if it must be looked at again. */
  #seen = -1;
  /** By target, the first pending message at a follower's last check. */
  #heads = new Map<number, number>();
  #ticks = 0;
  #isTakeoverDue = false;
  #messagesMax = FIRST_MESSAGES;

  constructor(parts: CourierParts) {
    this.#parts = parts;
    this.#outbox = parts.source.outbox;
  }

  /** True while the group must be ticked. */
  get isWaiting(): boolean {
    return this.#outbox.pending > 0 || this.#unconfirmed !== undefined;
  }

  /** Call it after applying slots. Returns the amount of work done. */
  work(): number {
    if (this.#unconfirmed !== undefined) return this.#handOver(this.#unconfirmed);
    const outbox = this.#outbox;
    const { applier, replica } = this.#parts.driver;
    if (outbox.pending === 0 || !applier.isObservable) return 0;
    if (this.#isTakeoverDue) return this.#takeOver();
    if (outbox.sent === this.#seen || !replica.isLeader) return 0;
    this.#seen = outbox.sent;
    return this.#collect(outbox.targets);
  }

  onRelayed(target: number, isStalled: boolean, messagesMax = this.#messagesMax): void {
    this.#messagesMax = messagesMax;
    this.#busy.delete(target);
    if (isStalled) this.#stalled.add(target);
    else this.#stalled.delete(target);
    this.#seen = -1;
  }

  tick(): void {
    const { driver, source, status } = this.#parts;
    status.setMessages(source);
    status.setMessageUs(driver.applier.messageUs);
    if (!this.isWaiting) return;
    const { replica, confirmation } = driver;
    const { heartbeatTicks, electionTimeoutTicks } = replica.state.timing;
    replica.quiescence.recordActivity();
    this.#seen = -1;
    this.#ticks += 1;
    if (this.#unconfirmed !== undefined && this.#ticks % heartbeatTicks === 0) confirmation.askAgain();
    if (this.#ticks % (TAKEOVER_TIMEOUTS * electionTimeoutTicks) === 0) this.#isTakeoverDue = true;
  }

  #takeOver(): number {
    this.#isTakeoverDue = false;
    const before = this.#heads;
    this.#heads = new Map([...this.#outbox.targets].map((target) => [target, this.#outbox.firstPending(target)]));
    const stuck = [...this.#heads].filter(([target, first]) => before.get(target) === first);
    return this.#collect(stuck.map(([target]) => target));
  }

  #collect(targets: Iterable<number>): number {
    const { driver, source, payloadBytesMax } = this.#parts;
    const { replica } = driver;
    if (!replica.state.configuration.isMember) return 0;
    const parcels: Parcel[] = [];
    for (const target of targets) {
      if (this.#busy.has(target)) continue;
      this.#busy.add(target);
      const limit = this.#stalled.has(target) ? 1 : COMMANDS_PER_PARCEL;
      const commands = this.#outbox.collect(target, Math.min(COMMAND_BYTES, payloadBytesMax), limit, this.#messagesMax);
      parcels.push({ source: driver.groupId, target, commands, oldestMs: this.#outbox.oldestMsTo(target) });
    }
    if (parcels.length === 0) return 0;
    this.#unconfirmed = { parcels, restores: source.restores };
    // The followers can compare the newest slots only once they know that these are chosen.
    if (replica.isLeader) driver.beginReadRound();
    driver.confirmation.request();
    // A replica without peers is its own quorum.
    return 1 + this.#handOver(this.#unconfirmed);
  }

  #handOver({ parcels, restores }: { parcels: Parcel[]; restores: number }): number {
    const { driver, source, post } = this.#parts;
    // Agreement after a snapshot was installed says nothing about the state that it replaced.
    const isReplaced = driver.applier.phase === 'restoring' || source.restores !== restores;
    if (!isReplaced && !driver.confirmation.isConfirmed) return 0;
    this.#unconfirmed = undefined;
    if (isReplaced) for (const { target } of parcels) this.onRelayed(target, false);
    else post({ kind: 'parcels', parcels });
    return 1;
  }
}
