/**
 * Carries the messages of a store-backed machine between shards. A worker hands it a parcel of confirmed messages
 * (replica/worker/courier). The relay proposes them to their target, and then tells the source how far the target has
 * come. It keeps no state that matters, so a second, late or interrupted relay is harmless.
 *
 *   parcel ─ DELIVER ─▶ target ─ cursor ─▶ TRIM ─▶ source ─▶ 'relayed', after a pause if something has to wait
 */
import { PARCELS_MS } from '../base/queueing.ts';
import {
  DELIVER_HEADER_BYTES,
  DONE,
  encodeTrim,
  HELD,
  MALFORMED,
  readOutcome,
  WAITING,
} from '../machine/kv/protocol/message-commands.ts';
import type { ControlMessage, Parcel } from '../replica/worker/protocol.ts';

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
  readonly #channels = new Map<string, Channel>();
  readonly #timers = new Set<NodeJS.Timeout>();
  readonly #running = new Set<Promise<void>>();
  /** The recent peak of the number of parcels in flight. */
  #parcels = 1;
  #firstParcelMs: number | undefined;
  #isStopped = false;

  constructor(ports: RelayPorts) {
    this.#ports = ports;
  }

  carry(sender: Sender, source: number, parcels: readonly Parcel[]): void {
    if (this.#isStopped) return;
    this.#firstParcelMs ??= Date.now();
    for (const parcel of parcels) {
      const channel = this.#channelOf(source, parcel.target);
      const unanswered = this.#after(WARNING_MS, () => this.#report(channel, 'One of the two shards does not answer.'));
      const running: Promise<void> = this.#attempt(channel, parcel)
        .catch((error: Error): Attempt => ({ hasMoved: false, obstacle: error.message }))
        .then((attempt) => {
          this.#parcels = Math.max(this.#running.size, 0.95 * this.#parcels);
          this.#running.delete(running);
          this.#timers.delete(unanswered);
          clearTimeout(unanswered);
          if (this.#isStopped) return;
          this.#checkAge(channel, parcel, attempt);
          this.#finish(sender, channel, attempt);
        });
      this.#running.add(running);
    }
  }

  /** Proposes nothing from now on. Resolves when the commands in flight have been answered or have failed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#timers) clearTimeout(timer);
    await Promise.all(this.#running);
  }

  #channelOf(source: number, target: number): Channel {
    const name = `${source} ${target}`;
    const channel = this.#channels.get(name) ?? { source, target, pausedMs: 0, deferred: 0, isReported: false };
    this.#channels.set(name, channel);
    return channel;
  }

  async #attempt(channel: Channel, { commands }: Parcel): Promise<Attempt> {
    const { source, target, deferred: deferredBefore } = channel;
    const { send } = this.#ports;
    const outcomes = await Promise.allSettled(commands.map((command) => send(target, command).then(readOutcome)));
    const answers = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
    const reached = answers.findLast(({ cursor, deferred }) => cursor.number > 0 || deferred.through > 0);
    if (reached !== undefined && !this.#isStopped) {
      const { status } = readOutcome(await send(source, encodeTrim(target, reached.cursor, reached.deferred)));
      if (status !== DONE) return { hasMoved: false, obstacle: describeOutcome(status) };
      channel.deferred = reached.deferred.count;
    }
    // If only a later command has failed, the channel has moved, and its next parcel need not wait.
    const [first] = outcomes;
    if (first?.status === 'rejected') throw first.reason;
    if (first !== undefined && first.value.status !== DONE)
      return { hasMoved: false, obstacle: describeOutcome(first.value.status) };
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
    const { source: groupId, target } = channel;
    const messagesMax = Math.ceil((1000 * PARCELS_MS) / this.#parcels / (this.#ports.messageUs?.(target) ?? 0));
    const limit = hasMoved && { messagesMax };
    const release = (): void =>
      sender.post({ kind: 'relayed', groupId, target, isStalled: obstacle !== undefined, ...limit });
    const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_MS_FIRST + channel.pausedMs);
    channel.pausedMs = hasMoved ? 0 : channel.pausedMs + pauseMs;
    if (hasMoved && channel.deferred === 0 && !channel.isReported) this.#channels.delete(`${groupId} ${target}`);
    if (hasMoved) release();
    else this.#after(pauseMs, release);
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

function describeOutcome(status: number): string {
  if (status === HELD) return 'A backup holds them.';
  if (status === WAITING) return "The target has not switched to the machine's version that sent them.";
  if (status === MALFORMED)
    return 'The target cannot read one of them. Please report this if every member runs this release.';
  return 'The target has no messages. Build the machine with the release of Synod that runs it.';
}
