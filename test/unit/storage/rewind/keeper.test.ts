/** The keeper of rewind files obeys its limits of time and size, and claims no time that it cannot reach. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, truncateSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { listRewindFiles, sumBytes } from '../../../../src/storage/rewind/files.ts';
import { RewindKeeper, type RewindOptions } from '../../../../src/storage/rewind/keeper.ts';
import { segmentFileName } from '../../../../src/storage/wal/segment-reader.ts';

const test = suite('storage/rewind/keeper');
const HOUR = 3_600_000;
const START = 1000 * HOUR;
const MIB = 2 ** 20;
let root = '';
let nowMs = START;

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-rewind-'));
  nowMs = START;
});
test.after.each(() => rmSync(root, { recursive: true }));

/** A WAL with one shard. Snapshot n is taken at hour `hourOf(n)`, and segment n has the slots that follow it. */
class Log {
  readonly keeper: RewindKeeper;
  readonly recycled: number[] = [];
  readonly #log: number;
  readonly #hourOf: (n: number) => number;
  #oldest = 0;
  #first = 0;

  constructor(options: Partial<RewindOptions> = {}, hourOf = (n: number) => n) {
    this.#hourOf = hourOf;
    this.#log = options.log ?? 0;
    for (const folder of ['snapshots', `log-${this.#log}`]) mkdirSync(join(root, folder), { recursive: true });
    this.keeper = new RewindKeeper({
      ...{ dataDir: root, clusterId: 7, log: 0, logs: 1, windowMs: 24 * HOUR, bytesMax: 64 * MIB },
      ...{
        wallMs: () => nowMs,
        reachMs: () => START + hourOf(this.#oldest) * HOUR,
        stateBytes: () => 0,
        oldestSnapshots: () => new Map([[this.#log, START + hourOf(this.#oldest) * HOUR]]),
        isRetired: (base) => base < this.#first * LOG_SEGMENT_BYTES,
      },
      recycle: (base) => void this.recycled.push(base / LOG_SEGMENT_BYTES),
      ...options,
    });
    this.keeper.work();
  }

  /** Retires the oldest snapshot and its segment. */
  retire(snapshotBytes: number, segmentBytes: number, version = 1): void {
    const n = this.#oldest;
    const [snapshot, segment] = [
      join(root, 'snapshots', 'old'),
      join(root, `log-${this.#log}`, segmentFileName(n * LOG_SEGMENT_BYTES)),
    ];
    for (const [path, bytes] of [
      [snapshot, snapshotBytes],
      [segment, segmentBytes],
    ] as const) {
      writeFileSync(path, '');
      truncateSync(path, bytes);
      utimesSync(path, 0, (START + this.#hourOf(n) * HOUR) / 1000);
    }
    nowMs = START + (this.#hourOf(n + 1) + 1) * HOUR;
    this.keeper.keepSnapshot(snapshot, this.#log, n, () => version);
    this.#oldest += 1;
    this.keeper.keepSegment(n * LOG_SEGMENT_BYTES);
    this.#first += 1;
    this.keeper.work();
  }

  kept(kind: string): number[] {
    const own = listRewindFiles(root).filter((file) => file.kind === kind && file.log === this.#log);
    return own.map(({ at }) => at).sort((a, b) => a - b);
  }

  /** Returns the hour that the keeper claims to reach, after checking that the files reach it. */
  earliestHour(): number {
    const hour = (this.keeper.earliestMs - START) / HOUR;
    const base = [...this.kept('snapshot'), this.#oldest].findLast((n) => this.#hourOf(n) <= hour) as number;
    const needed = Array.from({ length: this.#oldest - base }, (_, i) => base + i);
    assert.equal(
      this.kept('seg').filter((n) => n >= base),
      needed,
    );
    assert.is.not(base, undefined);
    return hour;
  }
}

test('the window stays reachable, and its files go a quarter of it later', () => {
  const log = new Log();
  for (let hour = 2; hour < 80; hour++) {
    log.retire(1000, 1000);
    assert.ok(log.earliestHour() <= Math.max(0, hour - 24) && log.earliestHour() >= hour - 30, `hour ${hour}`);
  }
  nowMs += 24 * HOUR;
  log.keeper.work();
  assert.equal([listRewindFiles(root), log.earliestHour()], [[], 78]);
});

test('a write after a long pause does not keep the earlier files for longer', () => {
  const log = new Log({}, (n) => [0, 1, 22][n]);
  for (let hour = 2; hour <= 32; hour++) {
    if (hour === 2 || hour === 23) log.retire(1000, 1000);
    nowMs = START + hour * HOUR;
    log.keeper.work();
  }
  assert.equal([log.kept('seg'), log.kept('snapshot'), log.earliestHour()], [[1], [1], 1]);
});

test('large snapshots are thinned before the window shrinks, except on both sides of a version switch', () => {
  const log = new Log();
  for (let n = 0; n < 22; n++) log.retire(6 * MIB, 1000, n < 3 ? 1 : 2);
  assert.is(log.earliestHour(), 0);
  assert.equal(log.kept('snapshot').slice(0, 3), [0, 2, 3]);
  assert.ok(sumBytes(listRewindFiles(root)) <= 64 * MIB);
});

test('busy logs share the bytes, and reuse the segments that they give up', () => {
  const logs = [new Log({ logs: 2 }), new Log({ logs: 2, log: 1 })];
  for (let n = 0; n < 20; n++) {
    for (const log of logs) {
      log.retire(1000, 4 * MIB);
      assert.ok(sumBytes(listRewindFiles(root)) <= 64 * MIB);
    }
    for (const log of logs) log.keeper.work();
    for (const log of logs) assert.ok(log.earliestHour() <= Math.max(0, n - 3));
  }
  for (const { recycled } of logs) assert.ok(recycled.length >= 10);
});

test('a file that exceeds the limit is left to its caller, and ends the claim on earlier times', () => {
  const log = new Log();
  log.retire(1000, 1000);
  log.retire(65 * MIB, 1000);
  assert.ok(existsSync(join(root, 'snapshots', 'old')));
  assert.is(log.earliestHour(), 2);
});

test('the files are not listed again for each one that is added', () => {
  // The reach is asked once for each file, and once for each listing.
  let asked = 0;
  const reachMs = (): number => {
    asked += 1;
    return START;
  };
  const log = new Log({ bytesMax: 1024 * MIB, windowMs: 10_000 * HOUR, reachMs });
  for (let n = 0; n < 20; n++) log.retire(1000, 1000);
  assert.equal([asked, log.keeper.bytes], [1 + 2 * 20, 40_000]);
});

test('the segments that a huge snapshot makes useless are reused', () => {
  const log = new Log();
  log.retire(1000, 1000);
  log.retire(65 * MIB, 1000);
  assert.equal(log.recycled, [0]);
});

test('a full disk takes all files, and a short one those that exceed its room', () => {
  let stateBytes = 0;
  const log = new Log({ stateBytes: () => stateBytes });
  log.retire(1000, 1000);
  assert.equal([log.keeper.giveUp(), log.keeper.giveUp(), listRewindFiles(root)], [true, false, []]);
  log.keeper.work();
  log.retire(1000, 1000);
  assert.is(log.earliestHour(), 1);
  stateBytes = 2 ** 60;
  log.keeper.work();
  assert.equal([listRewindFiles(root), log.earliestHour()], [[], 2]);
});

test("a peer's snapshot ends the claim on earlier times, and a window of 0 deletes what an earlier run kept", () => {
  const log = new Log();
  log.retire(1000, 1000);
  log.keeper.noteGap(0, 5);
  log.keeper.work();
  assert.is(log.keeper.earliestMs, nowMs);
  new Log({ windowMs: 0 }).retire(1000, 1000);
  assert.equal(listRewindFiles(root), []);
});

test('no time is claimed that needs a deleted file, and the periods after it still count', () => {
  const all = Array.from({ length: 20 }, (_, n) => n);
  const losses = [...all.flatMap((n) => [[n], all.slice(0, n + 1)]), all.slice(10)];
  for (const kind of ['seg', 'snapshot'])
    for (const lost of losses) {
      rmSync(root, { recursive: true });
      nowMs = START;
      const log = new Log();
      for (const _n of all) log.retire(1000, 1000);
      assert.is(log.earliestHour(), 0);
      for (const file of listRewindFiles(root).filter((one) => one.kind === kind && lost.includes(one.at))) {
        rmSync(file.path);
        utimesSync(dirname(file.path), 0, 1);
      }
      log.keeper.work();
      // A period lasts six hours here, and a later snapshot is never needed.
      const latest = kind === 'snapshot' && lost[0] > 0 ? 0 : Math.max(...lost) + 7;
      assert.ok(log.earliestHour() <= latest, `${kind} ${lost}`);
    }
});

test.run();
