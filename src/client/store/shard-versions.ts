/**
 * Raises the shards of an embedded handle to the kv version that the store needs. The upgrade command travels ahead of
 * the handle's first write to a shard, on the same lane, so the write does not wait for it. A leader raises the shard
 * further once all members support a later version, and the reply tells which version the shard runs.
 */
import { SynodError } from '../../base/errors.ts';
import { encodeUpgrade } from '../../machine/kv/protocol/encode.ts';
import { KV_VERSION_REQUIRED } from '../../machine/kv/protocol/layout.ts';
import { KV_MALFORMED, KV_OK } from '../../machine/kv/protocol/single-key.ts';

const UPGRADE = encodeUpgrade(KV_VERSION_REQUIRED);
/** The offset of the shard's version in the reply to an upgrade. It is 0 there below version 4. */
const REPLY_VERSION_BYTE = 4;
const PUTS_VERSION = 4;
/** The pause before a shard that stayed at an older version, as during a rolling upgrade, is asked again. */
const RECHECK_MS = 10_000;

/** The error for a command or query that a shard has rejected as malformed. */
export function notUpgraded(): SynodError {
  return new SynodError(
    'ERR_SYNOD_UPGRADING',
    'The shard rejected a kv command, and nothing was done. Either its leader runs Synod 0.3 and has not heard from ' +
      'every node yet, or the cluster does not run `kv`. Start all nodes, then try again.',
  );
}

export class ShardVersions {
  /** The shards that need an upgrade command before the next write. */
  readonly due: Set<number>;
  readonly #versions: Uint8Array;
  readonly #pending = new Map<number, Promise<void>>();
  readonly #propose: (route: string, command: Uint8Array) => Promise<Uint8Array>;
  #recheck: NodeJS.Timeout | undefined;

  constructor(shards: number, propose: (route: string, command: Uint8Array) => Promise<Uint8Array>) {
    this.due = new Set(new Array(shards).keys());
    this.#versions = new Uint8Array(shards);
    this.#propose = propose;
  }

  /** True if the shard is known to take several puts in one command. If not, it is asked again later. */
  takesPacks(shard: number): boolean {
    if (this.#versions[shard] >= PUTS_VERSION) return true;
    this.#recheck ??= setTimeout(() => {
      this.#recheck = undefined;
      for (const [one, version] of this.#versions.entries()) if (version < PUTS_VERSION) this.due.add(one);
    }, RECHECK_MS).unref();
    return false;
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
      this.#versions[shard] = reply[REPLY_VERSION_BYTE];
    } catch (error) {
      this.due.add(shard);
      throw error;
    } finally {
      this.#pending.delete(shard);
    }
  }
}
