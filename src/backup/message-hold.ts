/**
 * Stops the deliveries and trims of all shards while a backup opens their snapshots (rule B1). Without that, a message
 * could be missing from the snapshots of both of its ends, or take effect in one without having been sent in the other.
 *
 * A hold is in the log and expires by itself, in case the backup's process dies. It is renewed under a new id before the
 * old id is released, because only the reply to a release proves that a hold has lasted.
 */

import { SynodError } from '../base/errors.ts';
import { inEachShard } from '../coordinator/each-shard.ts';
import { mintId } from '../storage/datadir/files.ts';
import { DONE, encodeHold, encodeRelease, readOutcome } from '../wire/kv/message-commands.ts';
import { encodeNumbers } from '../wire/kv/message-format.ts';

const RENEWALS_PER_TTL = 3;

/** The messages of a running store-backed machine. */
export interface MessagesPort {
  /** Resolves with true if the shard has sent a message, as of a moment after the call. */
  hasSent(shard: number, timeoutMs: number | undefined): Promise<boolean>;
  /** Proposes one of wire/kv/message-commands, and resolves with its reply. */
  send(shard: number, command: Uint8Array, timeoutMs: number | undefined): Promise<Uint8Array>;
}

export interface HoldOptions {
  shards: number;
  ttlMs: number;
  timeout: number | undefined;
}

export class MessageHold {
  readonly #port: MessagesPort;
  readonly #options: HoldOptions;
  #id: Uint8Array | undefined;
  #isUnbroken = true;
  #isEnded = false;
  #timer: NodeJS.Timeout | undefined;
  #renewal: Promise<void> | undefined;

  constructor(port: MessagesPort, options: HoldOptions) {
    this.#port = port;
    this.#options = options;
  }

  /** Resolves once every shard is held. `end` must be called even if this rejects. */
  async begin(): Promise<void> {
    const before = this.#id;
    this.#id = encodeNumbers(mintId());
    try {
      if (!(await this.#sendToAll(encodeHold(this.#id, this.#options.ttlMs))))
        throw new SynodError(
          'ERR_SYNOD_UPGRADING',
          'A shard cannot hold its messages for the backup. Build the machine with the release of Synod that runs it.',
        );
    } finally {
      await this.#release(before);
    }
    if (!this.#isEnded) this.#timer = setTimeout(() => this.#renew(), this.#options.ttlMs / RENEWALS_PER_TTL).unref();
  }

  #renew(): void {
    this.#renewal = this.begin().catch(() => {
      this.#isUnbroken = false;
    });
  }

  /** Releases the shards. Resolves with true if all were held without a break. */
  async end(): Promise<boolean> {
    this.#isEnded = true;
    clearTimeout(this.#timer);
    await this.#renewal;
    await this.#release(this.#id);
    return this.#isUnbroken;
  }

  async #release(id: Uint8Array | undefined): Promise<void> {
    if (id !== undefined && !(await this.#sendToAll(encodeRelease(id)).catch(() => false))) this.#isUnbroken = false;
  }

  async #sendToAll(command: Uint8Array): Promise<boolean> {
    const { shards, timeout } = this.#options;
    const replies = await inEachShard(shards, (shard) => this.#port.send(shard, command, timeout));
    return replies.every((reply) => readOutcome(reply).status === DONE);
  }
}
