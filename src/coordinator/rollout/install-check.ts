/**
 * Keeps a store-backed machine from being installed over keys of the store that begin with `{`. The machine would take
 * them for its values, and the store would hide them. No shard installs it until all have been found without such a key,
 * so the way back to the store alone stays open.
 *
 * A node with the machine refuses new such keys, so only a search that begins once every member has the machine is final.
 * While a search has found one, the node serves them as any other keys, so that the application can move them.
 */
import type { CallOptions } from '../../api/options.ts';
import { keysOfShards, type Routing } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { printable } from '../../base/printable.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { readRange } from '../../wire/kv/decode.ts';
import { encodeRange } from '../../wire/kv/encode.ts';
import { RANGE_KEYS, sidecarPrefix } from '../../wire/kv/layout.ts';
import { DONE, encodeSummary, readOutcome } from '../../wire/kv/message-commands.ts';
import { inEachShard } from '../each-shard.ts';

/** A node repeats its search after this time, plus some for each shard. */
const PERIOD_MS = 1000;
const SHARD_MS = 10;
const FIRST_KEY = Buffer.concat([sidecarPrefix(), encodeRange(Buffer.from('{'), Buffer.from('|'), 1, RANGE_KEYS)]);

export interface InstallPorts {
  /** The routing with the machine. */
  routing: Routing;
  /** A linearizable read in the shard of `key`. */
  read(key: string, query: Uint8Array, options: CallOptions): Promise<Uint8Array>;
  warn(text: string): void;
  /** Called when the keys that a search had found are gone, so that `routing` reserves such keys again. */
  onReserved(): void;
}

export class InstallCheck {
  /** Says why the machine is not installed, while the latest search has found a key. */
  refusal: SynodError | undefined;
  /** True if the machine may be installed. */
  isPassed = false;
  readonly #ports: InstallPorts;
  readonly #label: string;
  readonly #onPassed: () => void;
  readonly #unreserved: Routing;
  /** Counts the changes of the agreement, and is odd while every member has the machine. */
  #agreement = 0;
  #timer: NodeJS.Timeout | undefined;
  #isEnded = false;

  constructor(ports: InstallPorts, label: string, onPassed: () => void) {
    const { isStoreBacked: _isStoreBacked, ...unreserved } = ports.routing;
    this.#ports = ports;
    this.#label = label;
    this.#onPassed = onPassed;
    this.#unreserved = unreserved;
  }

  get routing(): Routing {
    return this.refusal === undefined ? this.#ports.routing : this.#unreserved;
  }

  /** A node calls this whenever it may have changed whether every member has the machine. */
  noteAgreement(isAgreed: boolean): void {
    if (this.#isEnded || isAgreed === (this.#agreement % 2 === 1)) return;
    this.#agreement += 1;
    this.isPassed = false;
    if (isAgreed && this.#timer !== undefined) this.#searchAfter(0);
  }

  /** Makes a node search until the machine may be installed. */
  start(): void {
    this.#searchAfter(0);
  }

  #searchAfter(delayMs: number): void {
    clearTimeout(this.#timer);
    if (this.#isEnded) return;
    this.#timer = setTimeout(async () => {
      // A shard without a leader fails the search, and is reported by others.
      if (!this.isPassed) await this.#search({}).catch(() => {});
      this.#searchAfter(PERIOD_MS + SHARD_MS * this.#ports.routing.shards);
    }, delayMs).unref();
  }

  /** Searches now, and rejects with the refusal, if any. */
  async verify(options: CallOptions): Promise<void> {
    if (!this.isPassed) await this.#search(options);
    if (this.refusal !== undefined) throw this.refusal;
  }

  /** Searches all shards once, and updates `refusal` and `isPassed`. Rejects if a shard does not answer. */
  async #search(options: CallOptions): Promise<void> {
    if (this.#isEnded) return;
    const [agreement, wasReserved] = [this.#agreement, this.refusal === undefined];
    const routes = keysOfShards(this.#ports.routing);
    const found = await inEachShard(routes.length, (shard) => this.#findKey(routes[shard], options));
    if (this.#isEnded || this.isPassed) return;
    const key = found.find((one) => one !== undefined);
    this.#setRefusal(key === undefined ? undefined : keyInTheWay(key, this.#label));
    if (key !== undefined || !wasReserved || agreement !== this.#agreement || agreement % 2 === 0) return;
    this.isPassed = true;
    this.#onPassed();
  }

  async #findKey(route: string, options: CallOptions): Promise<Uint8Array | undefined> {
    const key = readRange(await this.#ports.read(route, FIRST_KEY, options)).entries[0]?.key;
    return key === undefined || (await this.#hasMachine(route, options)) ? undefined : key;
  }

  /** Another node may have installed the machine, whose values this one then finds before it learns of that. */
  async #hasMachine(route: string, options: CallOptions): Promise<boolean> {
    try {
      return readOutcome(await this.#ports.read(route, encodeSummary(), options)).status === DONE;
    } catch (error) {
      if ((error as SynodError).code === 'ERR_SYNOD_MACHINE_FAILED') return false;
      throw error;
    }
  }

  #setRefusal(refusal: SynodError | undefined): void {
    const before = this.refusal;
    this.refusal = refusal;
    if (before === undefined && refusal !== undefined) this.#ports.warn(refusal.message);
    if (before !== undefined && refusal === undefined) this.#ports.onReserved();
  }

  /** Must be called once any shard has the machine, because all others must then follow. */
  pass(): void {
    if (this.#isEnded) return;
    this.close();
    this.#setRefusal(undefined);
    this.isPassed = true;
    this.#onPassed();
  }

  close(): void {
    this.#isEnded = true;
    clearTimeout(this.#timer);
  }
}

function keyInTheWay(key: Uint8Array, label: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_DIRECTORY_MISMATCH',
    `The store has the key ${printable(JSON.stringify(readUtf8(key)))}, so ${label} is not installed: it keeps its values under the keys that begin with '{'. ` +
      "Start without the machine, and delete all such keys or move them behind a prefix. list('{') finds them.",
  );
}
