/**
 * Turns the serialized states (images) of N shards into those of M shards. It is deterministic, and does no I/O
 * except through its `Scratch`. `openCluster`, `openNode` and `restore` use it.
 *
 *   image   head │ session table │ replies of sessions │ [sidecar marker] kv chunks │ the user machine's chunks
 *
 * Sessions are not carried over: a session belongs to a shard, not to a key, so its token is reported as expired.
 */

import { codecConflict, isSameMachine, machineLabel, partitionConflict } from '../../api/machine-identity.ts';
import { crc32c, crc32cPair } from '../../base/crc32c.ts';
import { formatBytes } from '../../base/format-bytes.ts';
import { uniteRules } from '../../base/rules.ts';
import { afterResharding, type HistoryIdentity, IDENTITY_SHARD } from '../../replica/apply/history-identity.ts';
import { readImageFront } from '../../replica/apply/image-parts.ts';
import {
  encodeHead,
  historyOfImage,
  IMAGE_HEAD_BYTES,
  machineOfImage,
  rulesOfImage,
  type StoredMachine,
} from '../../replica/apply/machine-version.ts';
import { IMAGE_HEADER } from '../../replica/apply/session-table.ts';
import type { ShardChanges } from '../../replica/apply/shard-changes.ts';
import { encodeEdits } from '../../storage/snapshot/edits.ts';
import type { Crc } from '../../storage/snapshot/format.ts';
import { sidecarPrefix } from '../../wire/kv/layout.ts';
import { cannotReshard } from '../refusals.ts';
import type { Scratch } from './block-file.ts';
import type { ImageOwner } from './keyed-machine.ts';
import { type KvPatch, KvRepartition, type Purpose } from './kv-repartition.ts';
import { type BuiltState, MachineRepartition } from './machine-repartition.ts';
import { Placement, type ReshardPlan } from './placement.ts';
import type { Clocks } from './time-shift.ts';

/** The memory that the new shards may use. */
export interface MemoryLimits {
  /** The number of replicas that this host will load. */
  replicas: number;
  freeBytes?: number;
  shardBytes?: number;
  /** The store's limit for all those replicas together. */
  storeBytesMax?: number;
  /** The disk space for the cold records of all those replicas, which count toward neither limit. */
  coldBytesMax?: number;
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
  /** The machine that the old heads name, and all their rules. Every new shard continues with both. */
  #machine: StoredMachine | undefined;
  #rules = 0;
  #history: HistoryIdentity | undefined;
  /**
   * The distinct state machine versions found in the old shards' snapshots. Resharding is rejected if there is more
   * than one.
   */
  readonly #states = new Set<string>();
  readonly #crc: Crc | undefined;
  readonly #purpose: Purpose;
  #ownChecksum = 0;
  /** The size of the user machine's chunks that a check has skipped. */
  #skippedBytes = 0;
  /** The chunks before the store in each new image. */
  readonly #fronts: Uint8Array[][] = [];

  constructor(plan: ReshardPlan, owner: ImageOwner, scratch: Scratch, crc?: Crc, purpose: Purpose = 'build') {
    this.#crc = crc;
    this.#owner = owner;
    this.#purpose = purpose;
    this.#placement = new Placement(plan, owner.kind === 'store');
    this.#kv = new KvRepartition(this.#placement, purpose, owner.kind === 'kv', scratch);
    this.#own = owner.keyed && new MachineRepartition(owner.keyed, this.#placement);
  }

  /**
   * The checksum of the new shards, once their images or patches have been read, if `crc` was given. Equal states get
   * equal checksums, whatever their base was, even though the bytes of their images can differ in three ways:
   *
   * - The head records whether the machine has read the log time, which a query does at one replica only.
   * - A plain state keeps shared references, and a replica that has restarted has copies of the module's constants.
   * - The record of an id keeps the text of a refusal, which may differ between versions of the machine or of Node.js.
   */
  get checksum(): number {
    const counters = new Uint8Array(
      Float64Array.of(this.#logTimeMs, this.#commands, this.#sessionSerial, this.#rules).buffer,
    );
    let checksum = crc32c(counters, 0, counters.length, this.#ownChecksum);
    for (let shard = 0; shard < this.#placement.plan.to; shard++)
      checksum = crc32cPair(shard, this.#kv.checksum(shard), checksum);
    return checksum;
  }

  /** An estimate of what the new shards of one replica count toward the store's limit, if no record is cold. */
  get storeBytes(): number {
    return this.#storeBytes(0);
  }

  #storeBytes(coldBytes: number): number {
    return this.#kv.storeBytes(coldBytes) + (this.#own?.imageBytes ?? this.#skippedBytes);
  }

  /** An estimate of the free disk space that writing the new shards needs, once the old ones have been read. */
  get diskBytes(): number {
    return this.#kv.diskBytes + (this.#own?.imageBytes ?? this.#skippedBytes);
  }

  /**
   * Reads the whole serialized state of an old shard, yielding regularly. The caller may reuse the memory of a chunk
   * once the next is requested.
   */
  *read(shard: number, chunks: Iterator<Uint8Array>): Generator<void> {
    const { head, sessions, storeHead, own: first } = readImageFront(chunks, this.#owner.kind === 'kv' ? 'kv' : 'user');
    const logTimeMs = this.#readHead(shard, head);
    this.#sessionSerial = Math.max(this.#sessionSerial, new Float64Array(sessions.buffer)[0]);
    const own: Uint8Array[] = [];
    const keep = (chunk: Uint8Array): void => {
      if (this.#purpose === 'check') this.#skippedBytes += chunk.length;
      else own.push(new Uint8Array(chunk));
    };
    if (storeHead !== undefined) yield* this.#kv.read(shard, logTimeMs, storeHead, chunks);
    else if (first !== undefined) keep(first);
    for (let next = chunks.next(); next.done !== true; next = chunks.next()) keep(next.value);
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
  #readHead(shard: number, head: Uint8Array): number {
    if (shard === IDENTITY_SHARD) this.#history = afterResharding(historyOfImage(head));
    const [logTimeMs, , commands] = new Float64Array(head.slice(0, IMAGE_HEAD_BYTES).buffer);
    this.#logTimeMs = Math.max(this.#logTimeMs, logTimeMs);
    // The new shards inherit the count of applied commands. A shard with a count of 0 is taken to be empty, so a later
    // switch of the machine's version would skip `migrate` for it.
    this.#commands = Math.max(this.#commands, commands);
    const machine = machineOfImage(head);
    // Heads may differ in optional fields, such as whether the machine has read the time. The fullest one is kept.
    if (JSON.stringify(machine ?? 0).length > JSON.stringify(this.#machine ?? 0).length) this.#machine = machine;
    this.#rules = uniteRules(this.#rules, rulesOfImage(head));
    this.#checkMachine(machine);
    return logTimeMs;
  }

  /**
   * Throws unless the state machine that wrote an old shard matches both the loaded code and the machine of the other
   * shards. `stored` is the machine named in the shard's snapshot. It is undefined if the snapshot holds only kv data
   * or its head names no machine.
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
    const otherOption = code && stored && partitionConflict(stored, code);
    if (otherOption !== undefined) throw cannotReshard(`${otherOption}.`);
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
  check(
    {
      replicas,
      freeBytes = freeMemory(),
      shardBytes,
      storeBytesMax = Number.POSITIVE_INFINITY,
      coldBytesMax = 0,
    }: MemoryLimits,
    clocks?: Clocks,
  ): void {
    const { from, to } = this.#placement.plan;
    this.#kv.settle(this.#logTimeMs, this.#rules, clocks);
    this.#placement.strays.check(from);
    this.#own?.check();
    const oversized = this.#kv.findOversized(coldBytesMax / replicas, shardBytes);
    if (oversized !== undefined)
      throw cannotReshard(`${oversized}. Choose more shards, or spread the keys over more tags.`);
    const copied = replicas * this.#kv.copiedBytes;
    const copies = `each idempotency id whose key is unknown must be copied to ${to / this.#placement.classes} shards, which needs ${formatBytes(copied)} of memory`;
    const remedy = `Wait until the ids have expired, or choose a count that has a larger common divisor with ${from}.`;
    if (copied > freeBytes) throw cannotReshard(`${copies}, and ${formatBytes(freeBytes)} are free. ${remedy}`);
    const needed = replicas * this.#storeBytes(coldBytesMax / replicas);
    if (needed <= storeBytesMax) return;
    const excess = `the new shards would hold ${formatBytes(needed)}, and the store's limit would be ${formatBytes(storeBytesMax)}`;
    throw cannotReshard(
      needed - copied > storeBytesMax
        ? `${excess}. Raise memoryBytesMax or coldBytesMax, delete data, or choose fewer shards.`
        : `${excess}, because ${copies}. ${remedy} Raising memoryBytesMax also helps.`,
    );
  }

  /** Returns a warning if a new shard fits only with `coldBytesMax`. Call it after `check`. */
  warnOfCold(shardBytes?: number): string | undefined {
    const oversized = this.#kv.findOversized(0, shardBytes);
    return (
      oversized && `Without coldBytesMax, ${oversized}. Start with that setting, or restore again with more shards.`
    );
  }

  /** Reads the changes of all old stores, which still serve. Each new shard must then be patched. */
  catchUp(records: readonly Uint8Array[]): Generator<void> {
    return this.#kv.update(records);
  }

  /** Reads the last changes of all old shards. Each new shard must then be patched. */
  *update(shards: readonly ShardChanges[], clocks?: Clocks): Generator<void> {
    this.#states.clear();
    this.#machine = undefined;
    this.#sessionSerial = shards.reduce((highest, { sessionSerial }) => Math.max(highest, sessionSerial), 0);
    const logTimes = shards.map(({ head }, shard) => this.#readHead(shard, new Uint8Array(head)));
    yield* this.#kv.update(
      shards.map(({ records }) => records),
      logTimes,
    );
    this.#kv.settle(this.#logTimeMs, this.#rules, clocks);
    this.#placement.strays.check(this.#placement.plan.from);
  }

  /** Returns what turns the image of a base into that of the latest state. */
  *patch(shard: number): Generator<void, KvPatch> {
    const [before, after] = [this.#fronts[shard], this.#frontChunks(shard)];
    const store = yield* this.#kv.patch(shard, before.length);
    function* edits(): Generator<Uint8Array> {
      yield encodeEdits(
        after.map((inserted, chunk) => ({ chunk, offset: 0, removed: before[chunk].length, inserted })),
      );
      yield* store.edits;
    }
    return { changes: store.changes, edits: edits() };
  }

  /**
   * Builds the serialized state of a new shard once, yielding regularly, and returns its chunks. Each chunk is valid until
   * the next is requested.
   */
  *image(shard: number): Generator<void, Iterable<Uint8Array>> {
    if (this.#own === undefined) return this.#chunks(shard, { chunks: [] });
    return this.#chunks(shard, yield* this.#own.build(shard, this.#logTimeMs, this.#crc !== undefined));
  }

  #frontChunks(shard: number): Uint8Array[] {
    const counters = new Uint8Array(Float64Array.of(this.#logTimeMs, 0, this.#commands).buffer);
    const sessions = new Float64Array(IMAGE_HEADER);
    sessions[0] = this.#sessionSerial;
    const mark = this.#kv.isUsed && this.#owner.kind !== 'kv' ? [sidecarPrefix()] : [];
    const history = shard === IDENTITY_SHARD ? this.#history : undefined;
    return [encodeHead(counters, this.#machine, this.#rules, 0, history), new Uint8Array(sessions.buffer), ...mark];
  }

  *#chunks(shard: number, own: BuiltState): Generator<Uint8Array> {
    this.#fronts[shard] = this.#frontChunks(shard);
    yield* this.#fronts[shard];
    if (this.#kv.isUsed) yield* this.#kv.image(shard);
    if (own.hash !== undefined) this.#ownChecksum = crc32cPair(shard, own.hash, this.#ownChecksum);
    for (const chunk of own.chunks) {
      if (own.hash === undefined && this.#crc !== undefined)
        this.#ownChecksum = this.#crc(chunk, 0, chunk.length, this.#ownChecksum);
      yield chunk;
    }
  }
}

/** Returns the free memory in bytes, within a container's limit. */
export function freeMemory(): number {
  return process.availableMemory();
}
