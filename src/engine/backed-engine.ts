/**
 * A handle that can be backed up while it runs: each shard is asked whether it has applied everything, then for a snapshot.
 *
 *   backup ─▶ takeBackup ◀─ BackupSource: read index, snapshots, where they stand
 */
import type { Writable } from 'node:stream';
import { machineInHead } from '../backup/backup-format.ts';
import type { OpenImage } from '../backup/image-shelf.ts';
import { type BackupOptions, type BackupSource, takeBackup } from '../backup/take-backup.ts';
import { writeBackup } from '../backup/write-backup.ts';
import { SynodError } from '../base/errors.ts';
import type { GroupId, Slot } from '../base/types.ts';
import { keysOfShards } from '../lane/routing.ts';
import { VOTE_PAYLOAD_MAX } from '../limits.ts';
import { SNAPSHOT_FAILURES } from '../memory/descriptor.ts';
import { Engine } from './engine.ts';
import type { EngineParts } from './engine-parts.ts';

/** Any machine may be asked this; what it answers does not matter. */
const QUESTION = new Uint8Array(8);

export class BackedEngine extends Engine {
  readonly #parts: EngineParts;

  constructor(parts: EngineParts) {
    super(parts);
    this.#parts = parts;
  }

  /** Writes all shards, each as of one moment after the call, to a file or a stream; resolves to the bytes. `restore` makes a new cluster of them. */
  backup(target: string | Writable, options?: BackupOptions): Promise<number> {
    return writeBackup(this.backupParts(options), target);
  }

  /** The same, piece by piece. */
  backupParts(options?: BackupOptions): AsyncGenerator<Uint8Array> {
    return takeBackup(this.#backupSource(), options);
  }

  /**
   * Attaches a whole number to all votes of this process from now on. Whoever leads a shard sees the last one of each node in `votePayloads`, within a heartbeat, or once a
   * resting shard is used again.
   */
  setVotePayload(payload: number): void {
    if (!Number.isInteger(payload) || payload < 0 || payload > VOTE_PAYLOAD_MAX)
      throw new SynodError('ERR_SYNOD_CONFIG', `A vote carries a whole number, 0 to ${VOTE_PAYLOAD_MAX}.`);
    this.#parts.leading.payload = payload;
    for (const slot of this.workers.slots) slot.post({ kind: 'payload', payload });
  }

  /** What the other nodes attached to their votes for a shard, by id; empty where no replica here leads it. */
  votePayloads(shard: number): Map<number, number> {
    const leader = this.topology.hosted.indexOf(this.router.leaderOf(shard));
    if (leader < 0) return new Map();
    const status = this.router.statusOf(shard, leader);
    const others = this.topology.nodeIds.map((id, member): [number, number] => [id, status.payloadOf(member)]);
    return new Map(others.filter(([id], member) => id !== 0 && member !== this.topology.hosted[leader]));
  }

  #backupSource(): BackupSource {
    const { config, routing, clusterId } = this.#parts;
    const { shards, machine } = config;
    const keys = keysOfShards(routing);
    const before = new Map<GroupId, number[]>();
    return {
      clusterId,
      shards,
      routesByTag: Promise.resolve(this.routing).then(({ byTag }) => byTag),
      machine: machineInHead(machine),
      settle: (shard, timeout) => this.#settle(shard, keys[shard] as string, timeout),
      ask: (shard) => {
        if (!before.has(shard)) before.set(shard, this.#failures(shard));
        this.snapshotLocal(shard);
      },
      image: (shard, from) => this.#image(shard, from),
      failure: (shard) => this.failureOf(shard) ?? this.#noImage(shard, before.get(shard) ?? []),
    };
  }

  /** The answer stands for everything acknowledged before; a machine that does not understand the question was asked all the same. */
  async #settle(shard: GroupId, key: string, timeout: number | undefined): Promise<Slot> {
    const patience = timeout === undefined ? {} : { timeout };
    await this.read(key, QUESTION, patience).catch(refuseUnasked);
    const failure = this.failureOf(shard);
    if (failure !== undefined) throw failure;
    // A shard that nobody has used yet has no image, but may give out revisions later: something is logged there.
    if (this.#applied(shard) === 0) (await this.session({ key, ...patience })).close();
    return Math.max(1, this.#applied(shard)) as Slot;
  }

  #applied(shard: GroupId): number {
    return Math.max(...this.topology.hosted.map((_, replica) => this.router.statusOf(shard, replica).applied));
  }

  async #image(shard: GroupId, from: Slot): Promise<OpenImage | undefined> {
    for (const replica of this.topology.hosted.keys()) {
      const image = await this.#parts.images(replica, shard).open(from);
      if (image !== undefined) return image;
    }
    return undefined;
  }

  /** Snapshots of a shard that failed, by replica. */
  #failures(shard: GroupId): number[] {
    return this.topology.hosted.map((_, replica) => this.router.statusOf(shard, replica).snapshot(SNAPSHOT_FAILURES));
  }

  /** Why there is none, once every replica here has failed to take one. */
  #noImage(shard: GroupId, before: readonly number[]): SynodError | undefined {
    if (!this.#failures(shard).every((count, replica) => count > (before[replica] ?? 0))) return undefined;
    const reason = this.router.statusOf(shard, 0).snapshotFailure;
    const isFull = /ENOSPC|EDQUOT|no space/i.test(reason);
    return new SynodError(
      isFull ? 'ERR_SYNOD_DISK_FULL' : 'ERR_SYNOD_DIRECTORY',
      `Shard ${shard} has no snapshot for the backup (${reason}): ${isFull ? 'free some space' : 'check its directory'}, then try again.`,
    );
  }
}

function refuseUnasked(error: unknown): void {
  const wasAsked = ['ERR_SYNOD_MACHINE_FAILED', 'ERR_SYNOD_PAYLOAD_TOO_LARGE'];
  if (!(error instanceof SynodError) || !wasAsked.includes(error.code)) throw error;
}
