/**
 * Measures what the archive saves and costs. Each node is a process with its own callers.
 *
 *   lost           kills three loaded nodes at once, restores the archive, and reads how old its newest writes are
 *   rate-*         48 callers at three nodes, against the same cluster without an archive, in alternating rounds
 *   requests       the PUTs under that load, at about 7 MiB/s, in a failover, and in an idle minute
 *   memory         the peaks of one node and of `synod backup --archive` with ten times `--keys`, after a short and a
 *                  long log
 */
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { kv, type NodeOptions, openCluster, restore } from '../../../src/index.ts';
import type { BucketServer } from '../../../test/support/bucket-server.ts';
import { freePorts } from '../../../test/support/node-process.ts';
import { middle } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { walletFor } from '../../loads/wallet.ts';
import { ARCHIVE, backUp, Deployment, startBucket, sum } from './deployment.ts';
import type { Load } from './instance.ts';

const [NODES, CALLERS] = [3, 48];
const MIB = 1 << 20;
/** The archive writes once in this time, so shorter windows would miss its work. */
const PERIOD_MS = 1000;
/** The rounds of each start order. The rate rises for as long as V8 compiles, so the first ones do not count. */
const [WARM_ROUNDS, ROUNDS] = [4, 8];
const TRIALS = 5;
const TIMED_KEYS = 16;
const IDLE_MS = 62_000;
/** A failover has ended once the store has had no PUT for this long, and must end within this many such waits. */
const [SETTLED_MS, SETTLE_WAITS] = [5000, 6];
/** The long log of `memory` is written for this many times as long as the short one. */
const LONGER = 5;

export function archiveCases(): BenchCase[] {
  const machine = walletFor(new URL('../../../', import.meta.url));
  const cases: [string, number, BenchCase['run']][] = [
    ['lost', 12, lost],
    ['rate-put', 54, (context) => rate(context, {})],
    ['rate-machine', 54, (context) => rate(context, { machine })],
    ['requests', 30, requests],
    ['memory', 25, memory],
  ];
  return cases.map(([name, times, run]) => ({ suite: 'archive', name, times, run }));
}

const usualLoad = ({ keys, payload }: Settings): Load => ({ callers: CALLERS / NODES, keys, bytes: payload });

async function lost({ settings, scratch }: Context): Promise<Figures> {
  const trials = settings.smoke ? 1 : TRIALS;
  const seconds: number[] = [];
  for (let trial = 0; trial < trials; trial++) {
    await using bucket = await startBucket();
    await using nodes = await Deployment.start(bucket, scratch(), NODES, { archive: ARCHIVE, shards: settings.shards });
    const load = { ...usualLoad(settings), keys: TIMED_KEYS, isTimed: true };
    await Promise.all(nodes.members.map(({ ask }) => ask('start', load)));
    await nodes.archived();
    // The trials end at evenly spread points between two uploads.
    await pause(PERIOD_MS * (2 + (trial + 0.9) / trials));
    const lostMs = Date.now();
    await nodes.kill();
    seconds.push((lostMs - (await oldestWrite(bucket, scratch()))) / 1000);
  }
  return { trials, lostSeconds: middle(seconds), lostSecondsMax: Math.max(...seconds) };
}

/** Restores the archive, and returns the earliest time among the keys' last writes. */
async function oldestWrite(bucket: BucketServer, home: string): Promise<number> {
  await backUp(bucket, join(home, 'last.synod'));
  await restore(join(home, 'last.synod'), join(home, 'restored'));
  await using cluster = await openCluster({ directory: join(home, 'restored'), replicas: 1 });
  const reads = Array.from({ length: TIMED_KEYS }, (_, key) => kv(cluster).get(`key-${key}`));
  return Math.min(...(await Promise.all(reads)).map((entry) => Number(entry?.value)));
}

/** The rate of a cluster depends on when its processes have started, so each cluster starts first once. */
async function rate(context: Context, options: NodeOptions): Promise<Figures> {
  const [first, second] = [await pairRates(context, options, true), await pairRates(context, options, false)];
  const all = [...first, ...second];
  const ratios = all.map(({ own, other }) => own / other);
  const meanOf = (rounds: Rates[], side: keyof Rates): number => sum(rounds.map((one) => one[side])) / rounds.length;
  // A median would hide the costs that arise only in some rounds.
  const ratioOf = (rounds: Rates[]): number => meanOf(rounds, 'own') / meanOf(rounds, 'other');
  return {
    ...{ operation: 'writes', opsPerSecond: meanOf(all, 'own'), withoutPerSecond: meanOf(all, 'other') },
    ...{ timesWithout: ratioOf(all), timesIfFirst: ratioOf(first), timesIfSecond: ratioOf(second) },
    ...{ timesWithoutMin: Math.min(...ratios), timesWithoutMax: Math.max(...ratios) },
  };
}

/** The writes per second in one round, with the archive and without it. */
interface Rates {
  own: number;
  other: number;
}

async function pairRates({ settings, scratch }: Context, options: NodeOptions, isFirst: boolean): Promise<Rates[]> {
  const common = { ...options, ...(settings.given.includes('shards') && { shards: settings.shards }) };
  await using bucket = await startBucket();
  const start = (isArchived: boolean): Promise<Deployment> =>
    Deployment.start(bucket, scratch(), NODES, { ...common, ...(isArchived && { archive: ARCHIVE }) });
  await using first = await start(isFirst);
  await using second = await start(!isFirst);
  const [archiving, turns] = [isFirst ? first : second, [first, second]];
  const ms = PERIOD_MS * Math.max(1, Math.round((2 * settings.seconds) / 3));
  const rounds: Rates[] = [];
  await archiving.archived();
  for (let round = settings.smoke ? ROUNDS - 1 : -WARM_ROUNDS; round < ROUNDS; round++) {
    const rates = { own: 0, other: 0 };
    for (const nodes of turns) {
      // The archive uploads the writes of the second before. This unmeasured second gives the window a full upload,
      // and takes the last upload of the previous turn.
      await nodes.run(usualLoad(settings), PERIOD_MS);
      rates[nodes === archiving ? 'own' : 'other'] = await nodes.run(usualLoad(settings), ms);
    }
    if (round >= 0) rounds.push(rates);
    turns.reverse();
  }
  // An archive that had stopped would have cost nothing.
  await archiving.archived();
  return rounds;
}

const bytesOf = ({ objects }: BucketServer): number => sum(objects.values().map(({ length }) => length));
const basePartsOf = ({ objects }: BucketServer): number =>
  [...objects.keys()].filter((key) => key.includes('/base/')).length;

/** Returns what the store has received while `work` ran. */
async function received(bucket: BucketServer, work: () => Promise<unknown>) {
  const [start, bytes, parts] = [performance.now(), bytesOf(bucket), basePartsOf(bucket)];
  bucket.counts = {};
  await work();
  const { PUT: puts = 0, ...others } = bucket.counts;
  return {
    ...{ seconds: (performance.now() - start) / 1000, puts, others: sum(Object.values(others)) },
    ...{ bytes: bytesOf(bucket) - bytes, baseParts: basePartsOf(bucket) - parts },
  };
}

async function untilNoPuts(bucket: BucketServer, ms: number): Promise<void> {
  for (let waits = 0; waits < SETTLE_WAITS; waits++) {
    const before = bucket.counts['PUT'];
    await pause(ms);
    if (bucket.counts['PUT'] === before) return;
  }
  throw new Error('The archive of an idle cluster keeps writing.');
}

async function requests({ settings, scratch }: Context): Promise<Figures> {
  await using bucket = await startBucket();
  await using nodes = await Deployment.start(bucket, scratch(), NODES, { archive: ARCHIVE });
  await nodes.archived();
  const ms = Math.max(PERIOD_MS, 3000 * settings.seconds);
  let perSecond = 0;
  const usual = await received(bucket, async () => {
    perSecond = await nodes.run(usualLoad(settings), ms);
  });
  // Each node writes 64 KiB ten times a second from four callers, which makes 7.5 MiB/s.
  const large = await received(bucket, () => nodes.run({ callers: 4, keys: 16, bytes: 1 << 16, periodMs: 100 }, ms));
  const writer = await nodes.archived();
  const failover = await received(bucket, () => nodes.kill([writer]).then(() => nodes.archived()));
  // The first successor may hand over to the preferred leader, which begins a run too.
  const handover = await received(bucket, () => untilNoPuts(bucket, settings.smoke ? PERIOD_MS : SETTLED_MS));
  const idle = await received(bucket, () => pause(settings.smoke ? PERIOD_MS : IDLE_MS));
  return {
    ...{ operation: 'writes', opsPerSecond: perSecond, putsPerSecond: usual.puts / usual.seconds },
    bytesPerWrite: usual.bytes / usual.seconds / perSecond,
    ...{ largeMibPerSecond: large.bytes / MIB / large.seconds, largePutsPerSecond: large.puts / large.seconds },
    ...{ failoverSeconds: failover.seconds, failoverPuts: failover.puts + handover.puts },
    failoverBaseParts: failover.baseParts + handover.baseParts,
    ...{ idleSeconds: idle.seconds, idlePuts: idle.puts, otherRequests: usual.others + large.others + idle.others },
  };
}

async function memory({ settings, scratch }: Context): Promise<Figures> {
  const keys = settings.smoke ? 1000 : 10 * settings.keys;
  // The rule of the manual's page on sizing, for one worker and four shards.
  const memoryBytesMax = Math.ceil(1.2 * keys * (settings.payload + 100)) + (96 + 128 + 4 * 8) * MIB;
  const options = { shards: 4, workers: 1, memoryBytesMax };
  const load = { callers: CALLERS, keys, bytes: settings.payload };
  const [home, ports] = [scratch(), await freePorts(1)];
  const figures: Figures = { stateKeys: keys, budgetMb: memoryBytesMax / 1e6 };
  await using bucket = await startBucket();
  {
    await using filled = await Deployment.start(bucket, home, ports, options);
    await filled.members[0].ask('fill', keys, settings.payload);
    await filled.members[0].ask('close');
  }
  for (const archive of [undefined, ARCHIVE]) {
    await using node = await Deployment.start(bucket, home, ports, { ...options, archive });
    for (const [length, times] of Object.entries({ Short: 1, Long: LONGER - 1 })) {
      await node.run(load, 1000 * times * settings.seconds);
      if (archive !== undefined) await node.archived();
      figures[`${archive ? 'writer' : 'without'}${length}Mb`] = await node.members[0].ask('peakMb');
      if (archive === undefined) continue;
      const { seconds, peakMb } = await backUp(bucket, join(scratch(), 'backup.synod'));
      figures[`archive${length}Mb`] = bytesOf(bucket) / 1e6;
      [figures[`reader${length}Mb`], figures[`reader${length}Seconds`]] = [peakMb, seconds];
    }
    await node.members[0].ask('close');
  }
  return figures;
}
