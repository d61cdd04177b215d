/**
 * Carries the messages of a store-backed machine between shards. A worker hands it a parcel of confirmed messages
 * (replica/worker/courier). The relay proposes them to their target, and then tells the source how far the target has
 * come. It keeps no state that matters, so a second, late or interrupted relay is harmless.
 *
 *   parcel ─ DELIVER ─▶ target ─ cursor ─▶ TRIM ─▶ source ─▶ 'relayed', after a pause if something has to wait
 */
import { DONE, encodeTrim, HELD, MALFORMED, readOutcome, WAITING } from '../machine/kv/protocol/message-commands.ts';
import type { ControlMessage, Parcel } from '../replica/worker/protocol.ts';

/** The pause after an attempt that did not get through. It doubles with each further one. */
const PAUSE_MS_FIRST = 2;
const PAUSE_MS_MAX = 250;
/** A channel is reported once its pauses add up to this. Failovers and backups take less. */
const WARNING_MS = 10_000;

export interface RelayPorts {
  /** Proposes a command that no caller may send, and resolves with its reply. */
  send(shard: number, command: Uint8Array): Promise<Uint8Array>;
  warn(text: string): void;
}

/** The worker that a parcel came from. */
export interface Sender {
  post(message: ControlMessage): void;
}

export class Relay {
  readonly #ports: RelayPorts;
  /** By channel, how long its attempts have paused since one last got through. */
  readonly #pausedMs = new Map<string, number>();
  readonly #timers = new Set<NodeJS.Timeout>();
  readonly #running = new Set<Promise<void>>();
  #isStopped = false;

  constructor(ports: RelayPorts) {
    this.#ports = ports;
  }

  carry(sender: Sender, source: number, parcels: readonly Parcel[]): void {
    if (this.#isStopped) return;
    for (const parcel of parcels) {
      const running: Promise<void> = this.#attempt(source, parcel)
        .catch((error: Error) => error.message)
        .then((obstacle) => {
          this.#running.delete(running);
          if (!this.#isStopped) this.#finish(sender, source, parcel.target, obstacle);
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

  /** Returns what has kept the parcel from being delivered and trimmed, if anything. */
  async #attempt(source: number, { target, commands }: Parcel): Promise<string | undefined> {
    const { send } = this.#ports;
    const outcomes = await Promise.allSettled(commands.map((command) => send(target, command).then(readOutcome)));
    const answers = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
    const reached = answers.findLast(({ cursor }) => cursor.number > 0);
    if (reached !== undefined && !this.#isStopped) {
      const { status } = readOutcome(await send(source, encodeTrim(target, reached.cursor)));
      if (status !== DONE) return describeOutcome(status);
    }
    // If only a later command has failed, the channel has moved, and its next parcel need not wait.
    const [first] = outcomes;
    if (first?.status === 'rejected') throw first.reason;
    return first === undefined || first.value.status === DONE ? undefined : describeOutcome(first.value.status);
  }

  #finish(sender: Sender, groupId: number, target: number, obstacle: string | undefined): void {
    const channel = `shard ${groupId} to shard ${target}`;
    if (obstacle === undefined) {
      this.#pausedMs.delete(channel);
      sender.post({ kind: 'relayed', groupId, target, isStalled: false });
      return;
    }
    const pausedMs = this.#pausedMs.get(channel) ?? 0;
    const pauseMs = Math.min(PAUSE_MS_MAX, PAUSE_MS_FIRST + pausedMs);
    this.#pausedMs.set(channel, pausedMs + pauseMs);
    if (pausedMs < WARNING_MS && pausedMs + pauseMs >= WARNING_MS)
      this.#ports.warn(`The messages from ${channel} are waiting. None is lost. ${obstacle}`);
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      sender.post({ kind: 'relayed', groupId, target, isStalled: true });
    }, pauseMs);
    this.#timers.add(timer.unref());
  }
}

function describeOutcome(status: number): string {
  if (status === HELD) return 'A backup holds them.';
  if (status === WAITING) return "The target has not switched to the machine's version that sent them.";
  if (status === MALFORMED) return 'One of them is malformed. Please report this.';
  return 'Start every member with release 0.6 or later.';
}
