/**
 * Answers the queries of `topKeys` for one replica (wire/kv/usage-protocol). It counts commands only during a
 * measurement, and nothing of it is replicated.
 */
import type { Command, CommandBatch, Reply } from '../../api/state-machine.ts';
import { KEY_BYTES_MAX, OWNERS_MAX } from '../../base/limits.ts';
import { encodeUtf8, readUtf8 } from '../../base/utf8.ts';
import type { HostedMachine } from '../../machine/hosted-machine.ts';
import { KvMachine } from '../../machine/kv/machine.ts';
import { scanOwners } from '../../machine/kv/owner-sizes.ts';
import { CallTally } from '../../wire/kv/call-tally.ts';
import {
  type KeyForm,
  type Measured,
  type Scanned,
  USAGE_HEADER_BYTES,
  type UsageQuery,
} from '../../wire/kv/usage-protocol.ts';

const MEASUREMENTS_MAX = 8;
/** A measurement whose caller has left is forgotten after this long. So is a result, which a repeated query may need. */
const KEPT_MS = 30_000;

interface Measurement {
  id: number;
  startMs: number;
  /** Undefined once it has stopped. */
  tally: CallTally | undefined;
  result: Measured;
}

export class KeyUsage {
  readonly #machine: HostedMachine;
  #measurements: Measurement[] = [];
  /** True while `note` has work. */
  isMeasuring = false;

  constructor(machine: HostedMachine) {
    this.#machine = machine;
  }

  /** Counts commands that have been applied. */
  note({ bytes, offsets, lengths, count }: CommandBatch): void {
    for (const { tally } of this.#measurements)
      if (tally !== undefined) for (let i = 0; i < count; i++) tally.note(bytes, offsets[i], offsets[i] + lengths[i]);
    if (performance.now() - this.#measurements[0].startMs > KEPT_MS) this.#tidy();
  }

  answer({ bytes, offset, length }: Command, reply: Reply): void {
    const query = JSON.parse(readUtf8(bytes, offset + USAGE_HEADER_BYTES, offset + length)) as UsageQuery;
    const form = { ...query.form };
    const result =
      query.step === 'scan'
        ? this.#scan(query, form)
        : query.step === 'stop'
          ? this.#stop(query.id)
          : this.#start(query.id, form);
    this.#tidy();
    const json = encodeUtf8(JSON.stringify(result));
    if (json.length <= reply.capacity) reply.bytes.set(json, reply.offset);
    reply.length = json.length;
  }

  #start(id: number, form: KeyForm): null {
    this.#measurements.push({ id, startMs: performance.now(), tally: new CallTally(form), result: null });
    return null;
  }

  #stop(id: number): Measured {
    const found = this.#measurements.findLast((each) => each.id === id);
    if (found?.tally === undefined) return found?.result ?? null;
    const counts = [...found.tally.counts].sort((one, other) => other[1] - one[1]).slice(0, OWNERS_MAX);
    found.result = { elapsedMs: performance.now() - found.startMs, counts };
    found.tally = undefined;
    return found.result;
  }

  #tidy(): void {
    const oldestMs = performance.now() - KEPT_MS;
    this.#measurements = this.#measurements.filter(({ startMs }) => startMs >= oldestMs).slice(-MEASUREMENTS_MAX);
    this.isMeasuring = this.#measurements.some(({ tally }) => tally !== undefined);
  }

  #scan({ from, limit }: { from: string; limit: number }, form: KeyForm): Scanned {
    const isValid = typeof from === 'string' && from.length <= KEY_BYTES_MAX && Number.isInteger(limit);
    if (!isValid || limit < 1 || limit > OWNERS_MAX) throw new Error('The query is malformed.');
    const { store } = this.#machine;
    return store instanceof KvMachine ? scanOwners(store.records.store, from, limit, form) : { sizes: [], next: null };
  }
}
