/** The errors with which resharding is refused. Each is thrown before the switch, so the old data is still in use. */
import { SynodError } from '../../base/errors.ts';

const EXAMPLES = 3;
const EXAMPLE_LENGTH_MAX = 80;

/** With one shard every key is in the shard that it hashes to, so stray keys cannot be detected. */
export const SINGLE_SHARD_WARNING =
  'The cluster had one shard, so keys written under another routing key could not be detected. Each key is now in the shard of its own name.';

export function cannotReshard(reason: string, cause?: unknown): SynodError {
  const message = `The shard count cannot be changed: ${reason} Nothing was changed.`;
  return new SynodError('ERR_SYNOD_RESHARD', message, cause === undefined ? undefined : { cause });
}

export const showKey = (key: string): string => JSON.stringify(key.slice(0, EXAMPLE_LENGTH_MAX));

export const megabytes = (bytes: number): string => `${Math.ceil(bytes / 1e6).toLocaleString('en-US')} MB`;

/** Counts the keys that are stored in another shard than the one they hash to. */
export class StrayKeys {
  #count = 0;
  readonly #examples: string[] = [];

  /** `key` is called only for the first few. */
  add(shard: number, key: () => string): void {
    this.#count += 1;
    if (this.#examples.length < EXAMPLES) this.#examples.push(`${showKey(key())} in shard ${shard}`);
  }

  /** Throws ERR_SYNOD_RESHARD if there are any, because their readers would not find them after the move. */
  check(shards: number): void {
    if (this.#count === 0) return;
    const keys = this.#count === 1 ? '1 key was' : `${this.#count} keys were`;
    throw cannotReshard(
      `${keys} written under another routing key, for example ${this.#examples.join(', ')}. Rewrite such keys under their own name or with a common {tag}, or choose a count that divides ${shards}.`,
    );
  }
}

export function keyInTwoShards(key: string, shards: readonly [number, number]): SynodError {
  return cannotReshard(
    `the key ${showKey(key)} exists in both shard ${shards[0]} and shard ${shards[1]}, which would be merged. It was written under another routing key. Delete or rename one of the two.`,
  );
}
