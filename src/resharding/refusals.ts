/**
 * The errors that reject a change of the shard count. Each is thrown before the directory switches to the new shards,
 * so the old data is still in use.
 */
import { SynodError } from '../base/errors.ts';

const EXAMPLES = 3;
const EXAMPLE_LENGTH_MAX = 80;

/**
 * The warning that is given after resharding a cluster with a single shard. Resharding normally detects keys that were
 * written with a routing key other than their own name, because they are in an unexpected shard. With a single shard
 * that check is impossible.
 */
export const SINGLE_SHARD_WARNING =
  'The cluster had one shard. Keys of the store that are used together now need the same hash tag, and a raw command of the store needs its own key as the routing key.';

export function cannotReshard(reason: string, cause?: unknown): SynodError {
  const message = `The shard count cannot be changed: ${reason} Nothing was changed.`;
  return new SynodError('ERR_SYNOD_RESHARD', message, cause === undefined ? undefined : { cause });
}

/** Corrects the refusal of a start that also switched the data to the machine `label`. */
export function afterSwitch(refusal: SynodError, label: string): SynodError {
  const text = `The shard count is unchanged, but this start switched the data to ${label}, so keep that code.`;
  return new SynodError(refusal.code, `${refusal.message.replace(' Nothing was changed.', '')} ${text}`, {
    cause: refusal.cause,
  });
}

export const showKey = (key: string): string => JSON.stringify(key.slice(0, EXAMPLE_LENGTH_MAX));

/** Counts the keys that are stored in another shard than the one they hash to. */
export class StrayKeys {
  #count = 0;
  readonly #examples: string[] = [];

  /**
   * Counts a key that is stored in the wrong shard. The `key` callback is invoked only for the first few keys, which
   * become examples in the error message.
   */
  add(shard: number, key: () => string): void {
    this.#count += 1;
    if (this.#examples.length < EXAMPLES) this.#examples.push(`${showKey(key())} in shard ${shard}`);
  }

  /**
   * Throws ERR_SYNOD_RESHARD if any key is stored in a shard that it does not hash to, because readers would not find
   * that key after resharding.
   */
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
