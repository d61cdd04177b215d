/**
 * Applies kv commands to one shard exactly once. Commands are sent in batches called runs. A run carries the client's
 * id, a slot (one per concurrent run of the client; not a Paxos slot), a sequence number, and a deadline on the shard's
 * replicated clock (log time). The kv machine keeps one record per slot until that deadline. A duplicate that arrives
 * late, even by days, is therefore either recognized by the record or rejected as expired. If the client estimates the
 * log time wrongly, a run may expire, but it is never applied twice.
 */
import { randomBytes } from 'node:crypto';
import { SynodError } from '../../base/errors.ts';
import { encodeInfo } from '../../machine/kv/protocol/encode.ts';
import { KV_EXPIRED, KV_REPLY_EVICTED, sidecarPrefix } from '../../machine/kv/protocol/layout.ts';
import { encodeRun, readRun } from '../../machine/kv/protocol/run.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import type { Limits, Result, Target, Transport } from './transport.ts';
import { waitWithin } from './wait-within.ts';

const SLOTS = 256;
/** Added to the deadline of a batch of commands, to allow for error in the client's estimate of the shard's clock. */
const MARGIN_MS = 10_000;
/**
 * The longest deadline of a batch of commands. It bounds how long the shard keeps the deduplication records of a client
 * that has no timeout.
 */
const LIFETIME_MS_MAX = 3_600_000;
const MARK = sidecarPrefix();

export const withMark = ({ routing }: Target, bytes: Uint8Array): Uint8Array =>
  routing.isKvBeside === true ? Buffer.concat([MARK, bytes]) : bytes;

export class RunWriter {
  readonly #transport: Transport;
  readonly #target: Target;
  readonly #client = randomBytes(16);
  /**
   * The unused deduplication slots. Each batch in flight occupies one such slot, for which the shard keeps one record.
   * Reusing slots before allocating new ones limits the records to the client's peak number of concurrent batches.
   */
  readonly #freeSlots: number[] = [];
  #usedSlots = 0;
  readonly #waiters = new Set<(slot: number) => void>();
  #number = 0;
  /**
   * The offset to add to `performance.now()` to estimate the shard's replicated clock (log time). Undefined until the
   * shard is known to support deduplicated batches.
   */
  #clockOffset: number | undefined;
  #probe: Promise<void> | undefined;

  constructor(transport: Transport, target: Target) {
    this.#transport = transport;
    this.#target = target;
  }

  /** Sends the commands as one deduplicated batch, and resolves with a result per command. */
  async write(commands: readonly Uint8Array[], limits: Limits): Promise<Result[]> {
    while (this.#clockOffset === undefined) await this.#awaitFirstProbe(limits);
    const slot = this.#freeSlots.pop() ?? (this.#usedSlots < SLOTS ? this.#usedSlots++ : await this.#awaitSlot(limits));
    try {
      return await this.#run(slot, commands, limits);
    } finally {
      const [waiter] = this.#waiters;
      if (this.#waiters.delete(waiter)) waiter(slot);
      else this.#freeSlots.push(slot);
    }
  }

  #startProbe(limits: Limits): Promise<void> {
    this.#probe ??= this.#learnLogTime(limits).finally(() => {
      this.#probe = undefined;
    });
    return this.#probe;
  }

  /**
   * Starts or awaits the first probe of the shard's version. The probe uses the deadline and signal of the write that
   * started it, so the other waiting writes ignore its failure.
   */
  #awaitFirstProbe(limits: Limits): Promise<void> {
    if (this.#probe === undefined) return this.#startProbe(limits);
    return waitWithin(
      this.#probe.catch(() => {}),
      limits,
    );
  }

  #awaitSlot(limits: Limits): Promise<number> {
    let waiter: (slot: number) => void;
    const slot = new Promise<number>((resolve) => {
      waiter = resolve;
      this.#waiters.add(resolve);
    });
    return waitWithin(slot, limits, () => this.#waiters.delete(waiter));
  }

  /**
   * Probes the shard's kv version and its log time. The version query also prompts the node to upgrade the shard if it
   * can. The log time comes from the reply to an empty batch whose deadline has already passed.
   */
  async #learnLogTime(limits: Limits): Promise<void> {
    const target = this.#target;
    const [info] = await this.#transport.read(target, 'linearizable', [withMark(target, encodeInfo())], limits);
    if (!(info instanceof Uint8Array)) throw info;
    const probe = encodeRun({ client: this.#client, slot: 0, number: 1, deadlineMs: 0 }, []);
    const reply = await this.#transport.write(target, withMark(target, probe), 'read', limits).catch(withoutOutcome);
    const { status, logTimeMs } = readRun(reply);
    if (status !== KV_EXPIRED)
      throw new SynodError('ERR_SYNOD_UPGRADING', 'The shard is not upgraded yet. Nothing was done.');
    this.#clockOffset = logTimeMs - performance.now();
  }

  async #run(slot: number, commands: readonly Uint8Array[], limits: Limits): Promise<Result[]> {
    for (;;) {
      this.#number += 1;
      const until = Math.min(limits.deadline, performance.now() + LIFETIME_MS_MAX);
      const deadlineMs = Math.ceil((this.#clockOffset as number) + until + MARGIN_MS);
      const run = encodeRun({ client: this.#client, slot, number: this.#number, deadlineMs }, commands);
      let copies = 0;
      const reply = await this.#transport.write(
        this.#target,
        withMark(this.#target, run),
        'idempotent',
        limits,
        () => copies++,
      );
      const { status, logTimeMs, replies } = readRun(reply);
      this.#clockOffset = logTimeMs - performance.now();
      if (status === KV_OK) return replies.map((one) => one ?? replyEvicted());
      if (status === KV_REPLY_EVICTED) throw replyEvicted();
      // The shard rejected this attempt without applying it. If the batch was sent more than once, though, an earlier
      // attempt may have been applied and its deduplication record may have expired.
      if (copies > 1) throw repeatExpired();
    }
  }
}

/**
 * Converts an unknown outcome of the version probe into a timeout. The caller's command has not been sent yet, so it
 * was certainly not applied.
 */
function withoutOutcome(error: SynodError): never {
  if (error.code !== 'ERR_SYNOD_OUTCOME_UNKNOWN') throw error;
  throw new SynodError('ERR_SYNOD_TIMEOUT', 'The shard did not answer in time. Nothing was done.', { cause: error });
}

const replyEvicted = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_REPLY_EVICTED',
    'The command was applied, but its reply was too long to keep. Do not repeat it; read the keys to see its ' +
      'effect.',
  );

const repeatExpired = (): SynodError =>
  new SynodError(
    'ERR_SYNOD_OUTCOME_UNKNOWN',
    'The shard rejected a retry of the command, and may no longer have a record of the earlier attempts. The ' +
      'command may have been applied.',
  );
