/**
 * Raises the shards of an embedded handle to the kv version that the store needs. The upgrade command travels ahead of
 * the handle's first write to a shard, on the same lane, so the write does not wait for it.
 */

import { encodeUpgrade } from '../api/wire/kv/encode.ts';
import { KV_VERSION_LATEST } from '../api/wire/kv/layout.ts';
import { KV_MALFORMED, KV_OK } from '../api/wire/kv/single-key.ts';
import { SynodError } from '../base/errors.ts';

const UPGRADE = encodeUpgrade(KV_VERSION_LATEST);

/** The error for a command or query that a shard has rejected as malformed. */
export function notUpgraded(): SynodError {
  return new SynodError(
    'ERR_SYNOD_UPGRADING',
    'The shard rejected a kv command, and nothing was done. Try again; if this repeats, the cluster does not run `kv`.',
  );
}

export class ShardVersions {
  /** The shards that need an upgrade command before the next write. */
  readonly due: Set<number>;
  readonly #isLatest: Uint8Array;
  readonly #pending = new Map<number, Promise<void>>();
  readonly #propose: (route: string, command: Uint8Array) => Promise<Uint8Array>;

  constructor(shards: number, propose: (route: string, command: Uint8Array) => Promise<Uint8Array>) {
    this.due = new Set(new Array(shards).keys());
    this.#isLatest = new Uint8Array(shards);
    this.#propose = propose;
  }

  /** True if the shard is known to take several puts in one command. */
  takesPacks(shard: number): boolean {
    return this.#isLatest[shard] === 1;
  }

  /** Sends the upgrade command before it returns, unless one is in flight. */
  upgrade(shard: number, route: string): Promise<void> {
    const upgrade = this.#pending.get(shard) ?? this.#send(shard, route);
    this.#pending.set(shard, upgrade);
    return upgrade;
  }

  async #send(shard: number, route: string): Promise<void> {
    this.due.delete(shard);
    try {
      const reply = await this.#propose(route, UPGRADE);
      if (reply[0] === KV_MALFORMED) throw notUpgraded();
      if (reply[0] !== KV_OK) throw new SynodError('ERR_SYNOD_CONFIG', 'The cluster does not run `kv`.');
      this.#isLatest[shard] = 1;
    } catch (error) {
      this.due.add(shard);
      throw error;
    } finally {
      this.#pending.delete(shard);
    }
  }
}
