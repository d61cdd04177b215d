/**
 * Tests snapshot files while any file system call may fail and the process may crash between any two steps. Every
 * listed snapshot must be complete and as written, every published one must be listed, and no partial file may remain.
 */
import fs, { existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../src/base/crc32c.ts';
import { Prng } from '../../src/base/prng.ts';
import { FileSnapshotStore, type PublishTask } from '../../src/storage/snapshot/file-store.ts';
import { readSnapshot, SnapshotEncoder } from '../../src/storage/snapshot/format.ts';
import { SNAPSHOT_FAILED, SNAPSHOT_PUBLISHED, type SnapshotTarget } from '../../src/storage/snapshot/store.ts';
import { publish } from '../../workers/snapshot-worker.ts';

const RUNS = 40;
const STEPS = 40;
const CALLS = ['openSync', 'writeSync', 'readSync', 'fsyncSync', 'fdatasyncSync', 'renameSync'] as const;
const CODES = ['EMFILE', 'ENOSPC', 'EIO'];
const NAME = { clusterId: 7, group: 2 };
/** The test makes hundreds of fsync calls, which are free on an in-memory file system. */
const parent = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

interface Growing {
  target: SnapshotTarget;
  encoder: SnapshotEncoder;
  text: string;
}

class Disk {
  /** The contents of each finished snapshot, by watermark. */
  readonly #ended = new Map<number, string>();
  readonly #published = new Set<number>();
  readonly #directory: string;
  readonly #prng: Prng;
  #medium: FileSnapshotStore;
  #tasks: PublishTask[] = [];
  #growing: Growing[] = [];
  #asked: SnapshotTarget[] = [];
  #watermark = 0;
  #ids = 0;
  /** Chance that a call of the file system fails. */
  #rate = 0;
  failures = 0;

  constructor(directory: string, seed: number) {
    this.#directory = directory;
    this.#prng = new Prng(seed);
    this.#medium = this.#open();
  }

  #open(): FileSnapshotStore {
    const { clusterId, group } = NAME;
    const nextId = (): number => ++this.#ids;
    return new FileSnapshotStore(this.#directory, clusterId, group, nextId, (task) => void this.#tasks.push(task));
  }

  run(): void {
    const real = Object.fromEntries(CALLS.map((name) => [name, fs[name]]));
    const mine = fs as unknown as Record<string, (...values: unknown[]) => unknown>;
    for (const name of CALLS)
      mine[name] = (...values) => {
        if (this.#rate > 0 && this.#prng.chance(this.#rate)) {
          this.failures += 1;
          throw Object.assign(new Error(name), { code: this.#prng.pick(CODES) });
        }
        return (real[name] as (...all: unknown[]) => unknown)(...values);
      };
    syncBuiltinESMExports();
    try {
      for (let step = 0; step < STEPS; step++) this.#step();
    } finally {
      Object.assign(fs, real);
      syncBuiltinESMExports();
    }
  }

  #step(): void {
    const action = this.#prng.range(0, 10);
    this.#rate = this.#prng.range(0, 3) === 0 ? 0.2 : 0;
    try {
      if (action < 2) this.#begin();
      else if (action < 4) this.#grow();
      else if (action < 6) this.#end();
      else if (action < 9) this.#answer();
      else this.#crash();
    } finally {
      this.#rate = 0;
    }
    this.#check();
  }

  #begin(): void {
    this.#watermark += 1;
    const watermark = this.#watermark;
    try {
      const target = this.#medium.create(watermark);
      const encoder = new SnapshotEncoder({ ...NAME, watermark }, crc32c, (block) => target.append(block));
      this.#growing.push({ target, encoder, text: '' });
    } catch {
      // reason: the next snapshot may succeed.
    }
  }

  /** The writer abandons a snapshot at the first failed call. */
  #try(growing: Growing, work: () => void): boolean {
    try {
      work();
      return true;
    } catch {
      this.#growing.splice(this.#growing.indexOf(growing), 1);
      growing.target.abandon();
      return false;
    }
  }

  #grow(): void {
    const growing = this.#growing.at(-1);
    if (growing === undefined) return;
    const text = 'x'.repeat(this.#prng.range(1, 3000)) + this.#watermark;
    growing.text += text;
    this.#try(growing, () => growing.encoder.put(Buffer.from(text), 0));
  }

  #end(): void {
    const growing = this.#growing.at(-1);
    if (growing === undefined) return;
    const { target, encoder, text } = growing;
    this.#ended.set(target.watermark, text);
    const isWhole = this.#try(growing, () => {
      encoder.end();
      target.publish();
    });
    if (!isWhole) return;
    this.#growing.splice(this.#growing.indexOf(growing), 1);
    this.#asked.push(target);
  }

  #answer(): void {
    const task = this.#tasks.shift();
    if (task === undefined) return;
    let failure = '';
    try {
      publish({ ...task, native: 'off' });
    } catch (error) {
      failure = String(error);
    }
    this.#medium.settle(task.id, failure);
    this.#asked = this.#asked.filter((target) => {
      if (target.state() === SNAPSHOT_PUBLISHED) this.#published.add(target.watermark);
      if (target.state() === SNAPSHOT_FAILED) target.abandon();
      return target.state() !== SNAPSHOT_PUBLISHED && target.state() !== SNAPSHOT_FAILED;
    });
  }

  /** The process ends and starts again. */
  #crash(): void {
    this.#rate = 0;
    this.#tasks = [];
    this.#growing = [];
    this.#asked = [];
    this.#medium = this.#open();
    assert.equal(
      readdirSync(this.#directory).filter((name) => !name.endsWith('.snapshot')),
      [],
    );
  }

  #check(): void {
    const listed = this.#medium.list();
    for (const watermark of this.#published) assert.ok(listed.includes(watermark), `${watermark} was published`);
    for (const watermark of listed) {
      const source = this.#medium.open(watermark);
      const chunks = [...readSnapshot(source, { ...NAME, watermark }, crc32c)].map((chunk) => Buffer.from(chunk));
      source.close();
      assert.is(Buffer.concat(chunks).toString(), this.#ended.get(watermark));
    }
  }
}

const test = suite('property/snapshot-files');

test('every listed snapshot is complete, after any I/O failure or crash', async () => {
  let failures = 0;
  await fc.assert(
    fc.property(fc.nat(), (seed) => {
      const root = mkdtempSync(join(parent, 'synod-snapshots-'));
      try {
        const disk = new Disk(root, seed);
        disk.run();
        failures += disk.failures;
      } finally {
        rmSync(root, { recursive: true });
      }
    }),
    { numRuns: RUNS },
  );
  assert.ok(failures > RUNS, `${failures} calls failed`);
});

test.run();
