/**
 * Carries a machine's messages in a simulation, in place of coordinator/relay. It delays each step by a random number
 * of ticks, so that callers' commands overtake messages, reorders them, and repeats some deliveries.
 */

import type { Prng } from '../base/prng.ts';
import type { Parcel } from '../replica/worker/protocol.ts';
import { encodeTrim, readOutcome } from '../wire/kv/message-commands.ts';
import { MessageOrder } from './message-order.ts';

const DELAY_TICKS_MAX = 4;
const REPEATED_SHARE = 0.1;

/** Sends a command, and returns false if the lane is full. */
export type Submit = (command: Uint8Array, onReply: (reply: Uint8Array) => void) => boolean;

export class SimulatedRelay {
  readonly #random: Prng;
  readonly #submit: Submit;
  readonly #steps: { command: Uint8Array; onReply(reply: Uint8Array): void }[] = [];
  readonly #order: MessageOrder;
  #pauseTicks = 0;
  #unanswered = 0;

  constructor(random: Prng, submit: Submit) {
    this.#random = random;
    this.#order = new MessageOrder(random.fork('order'));
    this.#submit = submit;
  }

  /** True if every command that it has sent has been answered. */
  get isQuiet(): boolean {
    return this.#unanswered === 0;
  }

  carry({ target, commands: inOrder }: Parcel, onRelayed: () => void): void {
    const commands = this.#order.shuffle(inOrder);
    const trim = (reply: Uint8Array): void => {
      const { cursor, deferred } = readOutcome(reply);
      this.#steps.push({ command: encodeTrim(target, cursor, deferred), onReply: onRelayed });
    };
    for (const command of commands) {
      if (this.#random.chance(REPEATED_SHARE)) this.#steps.push({ command, onReply: () => {} });
      this.#steps.push({ command, onReply: command === commands.at(-1) ? trim : () => {} });
    }
  }

  /** Without `isDelaying`, it sends all that it has. */
  tick(isDelaying: boolean): void {
    if (isDelaying && this.#pauseTicks-- > 0) return;
    while (this.#steps.length > 0) {
      const { command, onReply } = this.#steps[0];
      const isSent = this.#submit(command, (reply) => {
        this.#unanswered -= 1;
        onReply(reply);
      });
      if (!isSent) return;
      this.#steps.shift();
      this.#unanswered += 1;
      this.#pauseTicks = this.#random.range(0, DELAY_TICKS_MAX);
      if (isDelaying && this.#pauseTicks > 0) return;
    }
  }
}
