/**
 * Keeps the timers whose handler has thrown, as records among the failed messages. A failed timer still has its name:
 * `setTimer` replaces it and `cancelTimer` removes it, so a retry never runs a timer that the machine has taken back.
 */
import { json } from '../../api/codecs/codecs.ts';
import {
  encodeMessage,
  FAILED_ID_BYTES,
  FAILED_TIMER,
  FAILED_TIMER_ID_BYTE,
  type Message,
} from '../../wire/kv/message-format.ts';
import { timerKey } from '../../wire/kv/reserved-keys.ts';
import { sha256Prefix } from '../../wire/kv/sha256.ts';
import type { HostedCommand } from '../hosted-machine.ts';
import type { StoredTimer, Timers, TimerWriter } from '../timers.ts';
import type { FailedMessages } from './failed.ts';

/** The digest of a timer that is kept. That of a dropped one is 0. */
const KEPT_DIGEST = 2;

export function failedTimerId({ route, name }: Omit<StoredTimer, 'value'>): Uint8Array {
  const id = sha256Prefix(timerKey(route, name), new Uint8Array(FAILED_ID_BYTES));
  id[0] = FAILED_TIMER_ID_BYTE;
  return id;
}

export class FailedTimers implements TimerWriter {
  /** The shard's timers, once the engine has attached them. */
  timers = undefined as unknown as TimerWriter;
  readonly #failed: FailedMessages;

  constructor(failed: FailedMessages) {
    this.#failed = failed;
  }

  readonly change: Timers['change'] = (change, time) => {
    if (this.#failed.timerCount > 0) this.#failed.take(failedTimerId(change));
    return this.timers.change(change, time);
  };

  /** Returns a digest of the outcome. */
  keep(timer: StoredTimer, code: string | number, { calendarMs = 0, version = 0 }: HostedCommand): number {
    const parts = { from: timer.name, to: timer.route, extra: json.encode(code), body: timer.value };
    this.#failed.add(failedTimerId(timer), encodeMessage({ kind: FAILED_TIMER, atMs: calendarMs, version, ...parts }));
    return KEPT_DIGEST;
  }

  /** Makes the timer of a record that has been taken due at once. Returns a checksum of that change. */
  retry({ from, to, body }: Message, command: HostedCommand): number {
    return this.timers.change({ route: to, name: from, value: body, delayMs: 1, isDate: false }, command);
  }
}
