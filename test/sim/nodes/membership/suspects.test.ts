/** Jobs that keep losing their claims run alone, without stopping their queue. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../../support/effort.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { playQueue, type QueueScene } from '../load/queue-scene.ts';

const test = suite('sim/nodes/membership/suspects');
const HOUR_MS = 3_600_000;

const times = (count: number, ms: number): number[] => new Array(count).fill(ms);

function assertHalf(scene: QueueScene): void {
  const { freeShare, lengthsMs } = scene.pauses();
  assert.ok(freeShare >= 0.5, `other jobs got ${freeShare} of the time, with pauses of ${lengthsMs} ms`);
}

test('other jobs wait once for a long job that starts with the suspects', () =>
  playQueue({}, async (scene) => {
    const suspects = await scene.addSuspects(times(6, 1000));
    await scene.add(HOUR_MS);
    scene.startWorker(20);
    await scene.feed(suspects);
    assert.is(scene.pauses().lengthsMs.filter((ms) => ms > 1200).length, 1);
    assertHalf(scene);
  }));

test('no job waits for one that has already run for ttlMs', () =>
  playQueue({}, async (scene) => {
    await scene.add(HOUR_MS);
    scene.startWorker(20, 2);
    await scene.until(() => scene.jobs[0].starts.length > 0);
    // The worker's other slots are taken while the suspects are made.
    for (let i = 0; i < 19; i++) await scene.add(3 * scene.ttlMs);
    await scene.world.sleep(100);
    const suspects = await scene.addSuspects(times(4, 1000));
    await scene.until(() => scene.jobs[19].isDone);
    await scene.feed(suspects);
    assert.ok(Math.max(...scene.pauses().lengthsMs) < 1200, `${scene.pauses().lengthsMs}`);
  }));

for (const [title, suspectMs] of [
  ['short', 1000],
  ['long', 5000],
] as const)
  test(`other jobs get half of the time if each ${title} suspect waits for a new long job`, () =>
    playQueue({ ttlMs: 2000 }, async (scene) => {
      const suspects = await scene.addSuspects(times(4, suspectMs));
      scene.startWorker(20);
      await scene.feed(suspects, (count) => (count % 10 === 0 ? 3000 : 10));
      assertHalf(scene);
      assert.ok(Math.max(...scene.pauses().lengthsMs) < 2 * scene.ttlMs + 200);
    }));

test('a long suspect holds the other jobs back once, and no suspect joins it', () =>
  playQueue({ ttlMs: 2000 }, async (scene) => {
    const [long, short] = await scene.addSuspects([20_000, 10]);
    scene.startWorker(5);
    await scene.feed([long, short]);
    assert.is(scene.pauses().lengthsMs.filter((ms) => ms > 200).length, 1);
    assert.ok(short.starts[0].atMs >= long.starts[0].atMs + long.ms);
  }));

test('with one slot, other jobs run between suspects that outlast ttlMs', () =>
  playQueue({ ttlMs: 2000 }, async (scene) => {
    const suspects = await scene.addSuspects(times(3, 5000));
    scene.startWorker(1);
    await scene.feed(suspects);
    assertHalf(scene);
  }));

test('a suspect that has filled the only slot for an hour delays the next by seconds', () =>
  playQueue({}, async (scene) => {
    const [long, short] = await scene.addSuspects([HOUR_MS, 10]);
    scene.startWorker(1);
    await scene.world.sleep(HOUR_MS + 4 * scene.ttlMs);
    assert.equal([long.isDone, short.isDone], [true, true]);
  }));

test('other jobs get half of the time although skipping the suspects takes longer than a turn', () =>
  playQueue({ roundTripMs: 20 }, async (scene) => {
    const suspects = await scene.addSuspects(times(40, 1000));
    scene.startWorker(1);
    // The time that skipping takes is known only after the first turn.
    await scene.feed(suspects.slice(0, 2));
    await scene.feed(suspects.slice(0, 12));
    assertHalf(scene);
  }));

test('short suspects share one wait for the running jobs', () =>
  playQueue({}, async (scene) => {
    const suspects = await scene.addSuspects(times(15, 10));
    await scene.add(3000);
    scene.startWorker(20);
    await scene.feed(suspects, () => 3000);
    assert.ok(suspects[14].starts[0].atMs - suspects[0].starts[0].atMs < 1000);
  }));

test('one suspect holds back one of several workers', () =>
  playQueue({ ttlMs: 2000 }, async (scene) => {
    const suspects = await scene.addSuspects([1000]);
    await scene.add(HOUR_MS);
    scene.startWorker(20);
    await scene.world.sleep(100);
    scene.startWorker(20);
    await scene.feed(suspects, () => 500);
    assert.equal(scene.pauses().lengthsMs, []);
  }));

test('a worker with a long suspect does not take the next one away from a worker that waits to run it', () =>
  playQueue({ ttlMs: 2000 }, async (scene) => {
    const [, next] = await scene.addSuspects([HOUR_MS, 10]);
    scene.startWorker(20);
    await scene.world.sleep(100);
    await scene.add(1);
    scene.startWorker(20);
    await scene.feed([next]);
    assert.is(next.starts[0].attempt, 3);
  }));

test('a worker that closes while a suspect waits starts no further job, and costs it no attempt', () =>
  playQueue({ attemptsMax: 3 }, async (scene) => {
    const [suspect] = await scene.addSuspects([10]);
    const running = await scene.add(2000);
    const close = scene.startWorker(5);
    await scene.world.sleep(1000);
    const later = await scene.add(10);
    await close();
    assert.equal([running.isDone, suspect.starts, later.starts], [true, [], []]);
    assert.ok(scene.world.now < running.starts[0].atMs + running.ms + 100);
    scene.startWorker(5);
    await scene.until(() => suspect.isDone, 2 * scene.ttlMs);
    assert.is(suspect.starts[0].attempt, 3);
  }));

test('a crash while a suspect waits does not cost it its last attempt', () =>
  playQueue({ attemptsMax: 3 }, async (scene) => {
    const [suspect] = await scene.addSuspects([5000]);
    await scene.add(1000, true);
    scene.startWorker(5);
    await scene.until(() => suspect.isDone);
    assert.is(suspect.starts.length, 1);
  }));

test('with any workers and jobs, exactly the bad jobs fail', async () => {
  for (const seed of seedsFrom(1, effort(20, 300)))
    await playQueue({ seed, ttlMs: 1000, attemptsMax: [2, 3, 10][seed % 3] }, async (scene) => {
      const { prng } = scene.world;
      for (let workers = prng.range(1, 4); workers > 0; workers--)
        scene.startWorker(prng.pick([1, 3, 10]), prng.pick([1, 10, 40]));
      for (let i = 0; i < 30; i++) {
        await scene.add(prng.pick([1, 50, 300, 800]), prng.chance(0.15));
        await scene.world.sleep(prng.pick([0, 0, 200]));
      }
      await scene.until(() => scene.queue.status().then(({ waiting, taken }) => waiting + taken === 0));
      const failed = [];
      for await (const { value } of scene.queue.failed()) failed.push(value);
      assert.equal(
        failed,
        scene.jobs.flatMap(({ isBad }, at) => (isBad ? [at] : [])),
      );
    });
});

test('with any workers and suspects, other jobs get half of the time and every suspect runs', async () => {
  for (const seed of seedsFrom(1, effort(10, 100)))
    await playQueue({ seed, ttlMs: 1000 }, async (scene) => {
      const { prng } = scene.world;
      const durationsMs = Array.from({ length: prng.range(3, 10) }, () => prng.pick([10, 400, 900, 2500]));
      const suspects = await scene.addSuspects([1000, ...durationsMs, 1000]);
      for (let workers = prng.range(1, 4); workers > 0; workers--) scene.startWorker(prng.pick([15, 30]));
      await scene.feed(suspects, () => (prng.chance(0.1) ? prng.pick([500, 2000]) : 10));
      assertHalf(scene);
    });
});

test.run();
