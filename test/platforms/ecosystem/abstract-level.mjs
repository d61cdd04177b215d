// Runs abstract-level's suite against the store, as a test of ordering, ranges and batches over byte keys.
import { createRequire } from 'node:module';
import { AbstractIterator, AbstractLevel } from 'abstract-level';
import { kv } from 'synod';
import tape from 'tape';
import { openHost } from './hosts.mjs';

const suite = createRequire(import.meta.url)('abstract-level/test');
const { host, close } = await openHost(process.argv[2]);
let databases = 0;

/** The smallest key that sorts after `key`. */
const successor = (key) => Uint8Array.from([...key, 0]);
/** abstract-level allows the empty key and the store does not, so every key gets a leading byte. */
const stored = (key) => Uint8Array.from([1, ...key]);

function rangeOf({ gt, gte, lt, lte }) {
  const from = gte !== undefined ? stored(gte) : gt !== undefined ? successor(stored(gt)) : Uint8Array.of(1);
  const to = lte !== undefined ? successor(stored(lte)) : lt !== undefined ? stored(lt) : Uint8Array.of(2);
  return { from, to };
}

class SynodIterator extends AbstractIterator {
  #store;
  #range;
  #reverse;
  #entries;

  constructor(db, options, store) {
    super(db, options);
    this.#store = store;
    this.#range = rangeOf(options);
    this.#reverse = options.reverse;
    this.#entries = this.#list(this.#range);
  }

  async *#list(range) {
    if (Buffer.compare(range.from, range.to) < 0) yield* this.#store.list(range, { reverse: this.#reverse });
  }

  async _next() {
    const { done, value: entry } = await this.#entries.next();
    return done ? undefined : [entry.key.slice(1), entry.value];
  }

  _seek(target) {
    const { from, to } = this.#range;
    const key = stored(target);
    if (Buffer.compare(key, from) < 0 || Buffer.compare(key, to) >= 0) this.#entries = this.#list({ from, to: from });
    else this.#entries = this.#list(this.#reverse ? { from, to: successor(key) } : { from: key, to });
  }
}

class SynodLevel extends AbstractLevel {
  // The hash tag keeps batches in one shard.
  #store = kv(host, { prefix: `{level${databases++}}:`, keys: 'bytes' });

  constructor(options) {
    super({ encodings: { view: true }, seek: true, implicitSnapshots: false, permanence: false }, options);
  }

  async _get(key) {
    return (await this.#store.get(stored(key)))?.value;
  }

  _getMany(keys) {
    return Promise.all(keys.map((key) => this._get(key)));
  }

  async _put(key, value) {
    await this.#store.put(stored(key), value);
  }

  async _del(key) {
    await this.#store.delete(stored(key));
  }

  async _batch(operations) {
    let atomic = this.#store.atomic();
    for (const { type, key, value } of operations)
      atomic = type === 'put' ? atomic.put(stored(key), value) : atomic.delete(stored(key));
    await atomic.commit();
  }

  async _clear(options) {
    const range = rangeOf(options);
    if (Buffer.compare(range.from, range.to) >= 0) return;
    if (options.limit < 0) await this.#store.clear(range);
    else for (const key of await this.keys(options).all()) await this._del(key);
  }

  _iterator(options) {
    return new SynodIterator(this, options, this.#store);
  }
}

const test = tape.createHarness();
const counts = { passed: 0, failed: 0 };
test
  .createStream({ objectMode: true })
  .on('data', (row) => {
    if (row.type !== 'assert') return;
    counts[row.ok ? 'passed' : 'failed'] += 1;
    if (!row.ok) console.log('failed:', row.name, row.at, row.actual, row.expected);
  })
  .on('end', async () => {
    console.log(`abstract-level, ${process.argv[2]}: ${counts.passed} assertions passed, ${counts.failed} failed`);
    process.exitCode = counts.passed > 0 && counts.failed === 0 ? 0 : 1;
    await close();
  });
process.exitCode = 1;
suite({ test, factory: (options) => new SynodLevel(options) });
