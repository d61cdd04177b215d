/**
 * Turns the serialized states (images) of N shards into those of M shards. It is deterministic and does no I/O, and
 * both `openCluster` and `restore` use it.
 *
 *   image   head │ session table │ replies of sessions │ [sidecar marker] kv chunks │ the user machine's chunks
 *
 * Sessions are not carried over: a session belongs to a shard, not to a key, so its token is reported as expired.
 */
import { freemem } from 'node:os';
import { codecConflict, isSameMachine, machineLabel } from '../../api/machine-identity.ts';
import { crc32cPair } from '../../base/crc32c.ts';
import { isMark } from '../../machine/hosting/sidecar.ts';
import { sidecarPrefix } from '../../machine/kv/protocol/layout.ts';
import { IMAGE_HEAD_BYTES, machineOfImage } from '../../replica/apply/machine-version.ts';
import { IMAGE_HEADER, IMAGE_SESSION } from '../../replica/apply/session-table.ts';
import type { Crc } from '../../storage/snapshot/format.ts';
import type { ImageOwner } from './keyed-machine.ts';
import { KvRepartition } from './kv-repartition.ts';
import { nextChunk, wordsOf } from './kv-source.ts';
import { type BuiltState, MachineRepartition } from './machine-repartition.ts';
import { Placement, type ReshardPlan } from './placement.ts';
import { isIdRecord, recordWords } from './record-merge.ts';
import { cannotReshard, megabytes } from './refusals.ts';

/** The memory that the new shards may use. */
export interface MemoryLimits {
  /** The number of replicas that this host will load. */
  replicas: number;
  freeBytes?: number;
  shardBytes?: number;
}

export class Repartition {
  readonly #owner: ImageOwner;
  readonly #placement: Placement;
  readonly #kv: KvRepartition;
  readonly #own: MachineRepartition | undefined;
  /**
   * The highest clock value (`#logTimeMs`), count of applied commands and session id counter of any old shard. Every
   * new shard continues from these three values.
   */
  #logTimeMs = 0;
  #commands = 0;
  #sessionSerial = 0;
  /**
   * The last part of the snapshot header, which names the state machine and its active version. It is copied to every
   * new shard.
   */
  #identity: Uint8Array = new Uint8Array(0);
  /**
   * The distinct state machine versions found in the old shards' snapshots. Resharding is rejected if there is more
   * than one.
   */
  readonly #states = new Set<string>();
  readonly #crc: Crc | undefined;
  /**
   * The checksum of the new shards whose chunks have been read, if `crc` was given. Replicas with equal states get
   * equal checksums, even though the bytes of their images can differ in three ways:
   *
   * - The head records whether the machine has read the log time, which a query does at one replica only.
   * - A plain state keeps shared references, and a replica that has restarted has copies of the module's constants.
   * - The record of an id keeps the text of a refusal, which may differ between versions of the machine or of Node.js.
   */
  checksum = 0;

  constructor(plan: ReshardPlan, owner: ImageOwner, crc?: Crc) {
    this.#crc = crc;
    this.#owner = owner;
    this.#placement = new Placement(plan, owner.kind === 'store');
    this.#kv = new KvRepartition(this.#placement);
    this.#own = owner.keyed && new MachineRepartition(owner.keyed, this.#placement);
  }

  /** An estimate of the total size of the new shards' serialized state. */
  get imageBytes(): number {
    return this.#kv.imageBytes + (this.#own?.imageBytes ?? 0);
  }

  /**
   * Reads the whole serialized state of an old shard, yielding regularly. The caller may reuse the memory of a chunk
   * once the next is requested.
   */
  *read(shard: number, chunks: Iterator<Uint8Array>): Generator<void> {
    const logTimeMs = this.#readHead(nextChunk(chunks));
    const table = new Float64Array(nextChunk(chunks).slice().buffer);
    this.#sessionSerial = Math.max(this.#sessionSerial, table[0]);
    for (let i = 0; i < table[1]; i++) if (table[IMAGE_HEADER + i * IMAGE_SESSION] !== 0) nextChunk(chunks);
    const first: Uint8Array | undefined = chunks.next().value;
    const isKvOnly = this.#owner.kind === 'kv';
    const isMarked = !isKvOnly && first !== undefined && isMark(first);
    const own: Uint8Array[] = [];
    if (isMarked || isKvOnly)
      yield* this.#kv.read(shard, logTimeMs, isMarked ? nextChunk(chunks) : (first as Uint8Array), chunks);
    else if (first !== undefined) own.push(new Uint8Array(first));
    for (let next = chunks.next(); next.done !== true; next = chunks.next()) own.push(new Uint8Array(next.value));
    if (this.#own === undefined && own.length > 0) {
      throw cannotReshard(
        'the data holds the state of a user machine, which only its exportByKey and importByKey can split. Name its module with the machine option (--machine).',
      );
    }
    if (this.#own !== undefined) yield* this.#own.read(shard, logTimeMs, own);
  }

  /**
   * Reads the header of an old shard's serialized state, and returns the value of that shard's replicated clock (its
   * log time) in milliseconds.
   */
  #readHead(head: Uint8Array): number {
    const [logTimeMs, , commands] = new Float64Array(head.slice(0, IMAGE_HEAD_BYTES).buffer);
    this.#logTimeMs = Math.max(this.#logTimeMs, logTimeMs);
    // The new shards inherit the count of applied commands. A shard with a count of 0 is taken to be empty, so a later
    // switch of the machine's version would skip `migrate` for it.
    this.#commands = Math.max(this.#commands, commands);
    const identity = head.slice(IMAGE_HEAD_BYTES);
    if (identity.length > this.#identity.length) this.#identity = identity;
    this.#checkMachine(machineOfImage(head));
    return logTimeMs;
  }

  /**
   * Throws unless the state machine that wrote an old shard matches both the loaded code and the machine of the other
   * shards. `stored` is the machine named in the shard's snapshot. It is undefined if the snapshot holds only kv data
   * or was written by an earlier release.
   */
  #checkMachine(stored: ReturnType<typeof machineOfImage>): void {
    const { identity: code, kind, isNamedByBackup = false } = this.#owner;
    const version = stored?.version ?? 0;
    if (kind === 'kv' && stored !== undefined) {
      throw cannotReshard(
        isNamedByBackup
          ? `${machineLabel(stored)} was installed during this backup. Restore it with its own shard count first, or take a new backup.`
          : `the data belongs to ${machineLabel(stored)}, but the machine option (--machine) is 'kv'. Name the module of the machine that wrote it.`,
      );
    }
    // The code's version must equal the data's version only for a machine that exports its own state with
    // `exportByKey`. A machine that keeps its state in the kv store can migrate its keys after the new cluster has
    // started.
    if (code !== undefined && (!isSameMachine(stored ?? code, code) || (kind === 'user' && code.version !== version))) {
      throw cannotReshard(
        `the data belongs to ${machineLabel(stored ?? { ...code, version })}, but the code is ${machineLabel(code)}. Use the machine that wrote it, at that version.`,
      );
    }
    const otherCodec = code && stored && codecConflict(stored, code);
    if (otherCodec !== undefined) throw cannotReshard(`${otherCodec}.`);
    if (this.#states.add(`${version} ${stored?.convertedTo} ${stored?.rules} ${stored?.beganAsKv === true}`).size === 1)
      return;
    throw cannotReshard(
      'the shards run different versions of the machine. Let the cluster finish its switch, and take a new backup.',
    );
  }

  /**
   * Throws ERR_SYNOD_RESHARD if the data cannot be moved to the new shards. Call it once, after all old shards have
   * been read and before the first `image`.
   */
  check({ replicas, freeBytes = freeMemory(), shardBytes }: MemoryLimits): void {
    const { from, to } = this.#placement.plan;
    this.#kv.placeMessages();
    this.#placement.strays.check(from);
    this.#own?.check();
    this.#kv.checkCapacity(shardBytes);
    const copied = replicas * this.#kv.copiedBytes;
    if (copied <= freeBytes) return;
    throw cannotReshard(
      `each idempotency id must be copied to ${to / this.#placement.classes} shards, which needs ${megabytes(copied)} of memory, and ${megabytes(freeBytes)} are free. Wait until the ids have expired, or choose a count that has a larger common divisor with ${from}.`,
    );
  }

  /**
   * Builds the serialized state of a new shard, yielding regularly, and returns its chunks. Each chunk is valid until
   * the next is requested.
   */
  *image(shard: number): Generator<void, Iterable<Uint8Array>> {
    if (this.#own === undefined) return this.#chunks(shard, { chunks: [] });
    return this.#chunks(shard, yield* this.#own.build(shard, this.#logTimeMs, this.#crc !== undefined));
  }

  *#chunks(shard: number, own: BuiltState): Generator<Uint8Array> {
    const counters = new Uint8Array(Float64Array.of(this.#logTimeMs, 0, this.#commands).buffer);
    yield Uint8Array.of(...this.#summed(counters), ...this.#identity);
    const sessions = new Float64Array(IMAGE_HEADER);
    sessions[0] = this.#sessionSerial;
    yield this.#summed(new Uint8Array(sessions.buffer));
    if (this.#kv.isUsed) {
      if (this.#owner.kind !== 'kv') yield sidecarPrefix();
      const chunks = this.#kv.image(shard, this.#logTimeMs);
      yield this.#summed(nextChunk(chunks));
      for (const chunk of chunks) yield this.#owner.kind === 'kv' ? this.#summed(chunk) : this.#summedWithoutIds(chunk);
    }
    if (own.hash !== undefined) this.checksum = crc32cPair(shard, own.hash, this.checksum);
    for (const chunk of own.chunks) yield own.hash === undefined ? this.#summed(chunk) : chunk;
  }

  /** Leaves the records of ids out of the checksum. The replicas have compared those replies when they applied them. */
  #summedWithoutIds(chunk: Uint8Array): Uint8Array {
    if (this.#crc === undefined) return chunk;
    const words = wordsOf(chunk);
    let from = 0;
    for (let at = 0; at < words.length; at += recordWords(words, at)) {
      if (!isIdRecord(words, at)) continue;
      if (at > from) this.#summed(chunk.subarray(4 * from, 4 * at));
      from = at + recordWords(words, at);
    }
    this.#summed(chunk.subarray(4 * from));
    return chunk;
  }

  #summed(chunk: Uint8Array): Uint8Array {
    // The addon registers the first view of a buffer that it is given, so that view must cover the whole buffer.
    if (this.#crc !== undefined)
      this.checksum = this.#crc(new Uint8Array(chunk.buffer), chunk.byteOffset, chunk.length, this.checksum);
    return chunk;
  }
}

/**
 * Returns the free memory in bytes, respecting a container's limit if possible. Early releases of Node.js 20 lack
 * `availableMemory`.
 */
function freeMemory(): number {
  return (process as { availableMemory?(): number }).availableMemory?.() ?? freemem();
}
