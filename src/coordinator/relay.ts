/**
 * Carries the messages of a store-backed machine between shards. A worker hands it a parcel of confirmed messages
 * (replica/worker/courier). The relay proposes them to their target, and then tells the source how far the target has
 * come. It keeps no state that matters, so a second, late or interrupted relay is harmless. Parcels that arrive together
 * share a timer and the wake-ups of their targets, but none waits for another.
 *
 *   parcel ─ DELIVER ─▶ target ─ cursor ─▶ TRIM ─▶ source ─▶ 'relayed', after a pause if something has to wait
 */

import { PLEASE_REPORT } from '../base/errors.ts';
import { GROUPS_MAX } from '../base/limits.ts';
import { PARCELS_MS } from '../base/queueing.ts';
import type { ControlMessage, Parcel, Receipt } from '../replica/worker/protocol.ts';
import {
  DELIVER_HEADER_BYTES,
  DONE,
  encodeTrim,
  HELD,
  MALFORMED,
  readOutcome,
  WAITING,
} from '../wire/kv/message-commands.ts';

/** The pause after an attempt that did not get through. It doubles with each further one. */
const PAUSE_MS_FIRST = 2;
const PAUSE_MS_MAX = 250;
/** A channel is reported once its oldest message has waited this long. Failovers and backups take less. */
const WARNING_MS = 10_000;

export interface RelayPorts {
  /** Proposes a command that no caller may send, and resolves with its reply. */
  send(shard: number, command: Uint8Array): Promise<Uint8Array>;
  /** Returns the recent time that `shard` took to apply one message, in microseconds, or 0 if that is negligible. */
  messageUs?(shard: number): number;
  warn(text: string): void;
}

/** The worker that a parcel came from. */
export interface Sender {
  post(message: ControlMessage): void;
}

type Outcome = ReturnType<typeof readOutcome>;

interface Channel {
  readonly source: number;
  readonly target: number;
  /** How long its attempts have paused since it last moved. */
  pausedMs: number;
  /** The number of messages that the target has deferred, by its last answer. */
  deferred: number;
  isReported: boolean;
}

/** The result of an attempt. `obstacle` has kept the parcel from being delivered and trimmed. */
interface Attempt {
  hasMoved: boolean;
  obstacle?: string;
}

export class Relay {
  readonly #ports: RelayPorts;
  /** The channels that are in use or delayed. */
  readonly #channels = new Map<number, Channel>();
  readonly #timers = new Set<NodeJS.Timeout>();
  /** The receipts that have not been posted yet. */
  readonly #receipts = new Map<Sender, Receipt[]>();
  #inFlight = 0;
  /** The recent peak of the number of parcels in flight. */
  #parcels = 1;
  #firstParcelMs: number | undefined;
  #isStopped = false;
  #stopping: Promise<void> | undefined;
  #onIdle: (() => void) | undefined;

  constructor(ports: RelayPorts) {
    this.#ports = ports;
  }

  carry(sender: Sender, parcels: readonly Parcel[]): void {
    if (this.#isStopped || parcels.length === 0) return;
    this.#firstParcelMs ??= Date.now();
    const unanswered = new Set<Channel>();
    const timer = this.#after(WARNING_MS, () => {
      for (const channel of unanswered) this.#report(channel, 'One of the two shards does not answer.');
    });
    const carryOne = async (parcel: Parcel): Promise<void> => {
      const channel = this.#channelOf(parcel);
      unanswered.add(channel);
      this.#inFlight += 1;
      const attempt = await this.#attempt(channel, parcel).catch(failedAttempt);
      this.#parcels = Math.max(this.#inFlight--, 0.95 * this.#parcels);
      unanswered.delete(channel);
      if (unanswered.size === 0) this.#cancel(timer);
      if (this.#inFlight === 0) this.#onIdle?.();
      if (this.#isStopped) return;
      this.#checkAge(channel, parcel, attempt);
      this.#finish(sender, channel, attempt);
    };
    for (const parcel of parcels) void carryOne(parcel);
  }

  /** Proposes nothing from now on. Resolves when the commands in flight have been answered or have failed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) clearTimeout(timer);
    this.#stopping ??= new Promise((resolve) => {
      this.#onIdle = resolve;
    });
    if (this.#inFlight > 0) await this.#stopping;
  }

  #channelOf({ source, target }: Parcel): Channel {
    const name = numberOfChannel(source, target);
    const channel = this.#channels.get(name) ?? { source, target, pausedMs: 0, deferred: 0, isReported: false };
    this.#channels.set(name, channel);
    return channel;
  }

  async #attempt(channel: Channel, { commands }: Parcel): Promise<Attempt> {
    const { source, target, deferred: deferredBefore } = channel;
    const { send } = this.#ports;
    let firstObstacle: string | undefined;
    let reached: Outcome | undefined;
    const replies = commands.map((command) => send(target, command).then(readOutcome, messageOf));
    for (let i = 0; i < replies.length; i++) {
      const outcome = await replies[i];
      const hasFailed = typeof outcome === 'string';
      if (i === 0) firstObstacle = hasFailed ? outcome : obstacleOf(outcome);
      if (!hasFailed && (outcome.cursor.number > 0 || outcome.deferred.through > 0)) reached = outcome;
    }
    if (reached !== undefined && !this.#isStopped) {
      const obstacle = obstacleOf(
        readOutcome(await send(source, encodeTrim(target, reached.cursor, reached.deferred))),
      );
      if (obstacle !== undefined) return { hasMoved: false, obstacle };
      channel.deferred = reached.deferred.count;
    }
    // If only a later command has failed, the channel has moved, and its next parcel need not wait.
    if (firstObstacle !== undefined) return { hasMoved: false, obstacle: firstObstacle };
    return { hasMoved: commands[0]?.length !== DELIVER_HEADER_BYTES || channel.deferred !== deferredBefore };
  }

  /** The time before the first parcel does not count, because this process may have been down or recovering. */
  #checkAge(channel: Channel, { oldestMs }: Parcel, { obstacle }: Attempt): void {
    const ageMs = Date.now() - Math.max(oldestMs, this.#firstParcelMs ?? 0);
    if (ageMs < WARNING_MS / 2) channel.isReported = false;
    if (ageMs < WARNING_MS) return;
    const delay =
      channel.deferred > 0
        ? `Their handlers send too, and the backlog of shard ${channel.target} is full.`
        : `Shard ${channel.target} applies them more slowly than they were sent.`;
    this.#report(channel, obstacle ?? delay);
  }

  #report(channel: Channel, cause: string): void {
    const { source, target, isReported } = channel;
    channel.isReported = true;
    if (!isReported)
      this.#ports.warn(`The messages from shard ${source} to shard ${target} are waiting. None is lost. ${cause}`);
  }

  #finish(sender: Sender, channel: Channel, { hasMoved, obstacle }: Attempt): void {
    const { source, target } = channel;
    const messagesMax = Math.ceil((1000 * PARCELS_MS) / this.#parcels / (this.#ports.messageUs?.(target) ?? 0));
    const isStalled = obstacle !== undefined;
    const receipt = { source, target, isStalled, messagesMax: hasMoved ? messagesMax : undefined };
    const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_MS_FIRST + channel.pausedMs);
    channel.pausedMs = hasMoved ? 0 : channel.pausedMs + pauseMs;
    if (hasMoved && channel.deferred === 0 && !channel.isReported)
      this.#channels.delete(numberOfChannel(source, target));
    if (hasMoved) this.#release(sender, receipt);
    else this.#after(pauseMs, () => this.#release(sender, receipt));
  }

  /** Replies arrive in batches, so the receipts that they cause share one message to the worker. */
  #release(sender: Sender, receipt: Receipt): void {
    if (this.#receipts.size === 0) void Promise.resolve().then(() => this.#postReceipts());
    const receipts = this.#receipts.get(sender);
    if (receipts === undefined) this.#receipts.set(sender, [receipt]);
    else receipts.push(receipt);
  }

  #postReceipts(): void {
    for (const [sender, receipts] of this.#receipts) sender.post({ kind: 'relayed', receipts });
    this.#receipts.clear();
  }

  #cancel(timer: NodeJS.Timeout): void {
    this.#timers.delete(timer);
    clearTimeout(timer);
  }

  #after(ms: number, run: () => void): NodeJS.Timeout {
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      run();
    }, ms);
    this.#timers.add(timer.unref());
    return timer;
  }
}

const numberOfChannel = (source: number, target: number): number => source * GROUPS_MAX + target;

const messageOf = ({ message }: Error): string => message;
const failedAttempt = (error: Error): Attempt => ({ hasMoved: false, obstacle: messageOf(error) });

function obstacleOf({ status }: Outcome): string | undefined {
  if (status === DONE) return undefined;
  if (status === HELD) return 'A backup holds them.';
  if (status === WAITING)
    return "The target has not switched to the machine's version that sent them, or is restoring their partition.";
  if (status === MALFORMED)
    return `The target cannot read one of them, which is a bug if every member runs this release. ${PLEASE_REPORT}`;
  return 'The target has no messages. Build the machine with the release of Synod that runs it.';
}
