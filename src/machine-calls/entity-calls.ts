/** The calls on a whole routing key or partition, which typed handles and clients have. */
import type { CallOptions } from '../api/options.ts';
import type { KeyDescription, PartitionDescription } from './describe.ts';
import type { RestoredPartition } from './restore-partition.ts';

/** @category Unpromised */
export interface EntityCalls {
  /**
   * Gives the shard and the size of a partition. Pass its name in braces.
   *
   * @example
   * const { shard, size } = await db.describe('{acme}');
   */
  describe(partition: `{${string}}`, options?: CallOptions): Promise<PartitionDescription>;
  /**
   * Gives the shard, values, timers and messages of a routing key. It makes several reads, and so does not show one moment.
   *
   * @example
   * const { values, timers, failedMessages } = await db.describe('{acme}user:1');
   */
  describe(key: string, options?: CallOptions): Promise<KeyDescription>;
  /**
   * Deletes a partition with its values, index entries, timers, ids and failed messages, at one point of the log. It
   * resolves once their memory is freed. A remote client needs the role `operate`.
   *
   * @param name The partition's name, without braces.
   * @param options `timeout` limits the wait for the drop itself. Only `signal` ends the wait for the memory.
   * @returns False if the partition had no values, as with a mistyped name or a repeated call.
   * @throws {SynodError} `ERR_SYNOD_CONFIG`: the machine has no partitions.
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: the partition may have been dropped. Call again before you reuse its name.
   * @example
   * await db.dropPartition('acme');
   */
  dropPartition(name: string, options?: CallOptions): Promise<boolean>;
  /**
   * Replaces a partition with that of a backup: its values, timers, ids, failed timers and messages, at one point of the
   * log. The backup may be of another cluster with the same machine. One of an earlier version is migrated first.
   * A remote client cannot migrate, and needs the role `operate`.
   *
   * @param name The partition's name, without braces.
   * @param file The path of the backup, which this process reads.
   * @param options `timeout` limits each step. Only `signal` ends the whole call.
   * @throws {SynodError} `ERR_SYNOD_BACKUP`: the backup is damaged, lacks the partition, or has another machine or a later version.
   * @throws {SynodError} `ERR_SYNOD_MACHINE_FAILED`: a migration threw.
   * @throws {SynodError} `ERR_SYNOD_DROPPED`: a drop or a later restore of the partition has ended this one.
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: the partition may have been restored. Call again. After any other
   * error, this call has not changed it.
   * @example
   * await db.restorePartition('acme', 'nightly.synod');
   */
  restorePartition(name: string, file: string, options?: CallOptions): Promise<RestoredPartition>;
}
