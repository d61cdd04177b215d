/**
 * Decides which rewind files (files.ts) must go, and how far back the others reach. It does no I/O.
 *
 *   1. the periods that end before the window
 *   2. while there are too many bytes: the snapshots that begin no period, and then the oldest periods
 */
import { endsOf, holdsData, type RewindFile, sumBytes } from './files.ts';

/** The WAL that asks. Each WAL of a node sees all files, but knows only its own files in use. */
export interface Viewer {
  clusterId: number;
  log: number;
  /** The earliest time that the WAL's files in use can reach, or 0 if they hold its whole history. */
  reachMs: number;
}

export interface Retention {
  /** No state before this time needs to be reached. */
  fromMs: number;
  bytesMax: number;
}

/** The periods of one WAL of one generation, oldest first. */
interface Chain {
  clusterId: number;
  log: number;
  periods: RewindFile[][];
}

/** A small snapshot counts as this size, which bounds the number of files. */
const FILE_BYTES_MIN = 1 << 15;

export const costOf = (files: readonly Pick<RewindFile, 'bytes'>[]): number =>
  files.reduce((sum, { bytes }) => sum + Math.max(bytes, FILE_BYTES_MIN), 0);

function groupBy<Key>(files: readonly RewindFile[], keyOf: (file: RewindFile) => Key): RewindFile[][] {
  return [...Map.groupBy(files, keyOf).values()];
}

function chainsOf(files: readonly RewindFile[]): Chain[] {
  const sorted = files.filter(holdsData).sort((one, other) => one.timeMs - other.timeMs || one.at - other.at);
  return groupBy(sorted, ({ clusterId, log }) => `${clusterId}-${log}`).map((own) => ({
    clusterId: own[0].clusterId,
    log: own[0].log,
    periods: groupBy(own, ({ timeMs }) => timeMs),
  }));
}

const isOf = (one: Pick<Viewer, 'clusterId' | 'log'>, other: Pick<Viewer, 'clusterId' | 'log'>): boolean =>
  one.clusterId === other.clusterId && one.log === other.log;

/** Returns the files to delete. */
export function selectSurplus(files: readonly RewindFile[], viewer: Viewer, limits: Retention): RewindFile[] {
  const chains = chainsOf(files);
  const expired = chains.flatMap((chain) => takeExpired(chain, endOf(chain, files, viewer), limits.fromMs));
  let excess = costOf(chains.flatMap(({ periods }) => periods.flat())) - limits.bytesMax;
  const surplus = new Set(expired);
  const giveUp = (file: RewindFile): void => {
    if (!surplus.has(file)) excess -= costOf([file]);
    surplus.add(file);
  };
  const optional = excess > 0 ? chains.flatMap(optionalSnapshots) : [];
  for (const file of optional.sort((one, other) => one.modifiedMs - other.modifiedMs)) if (excess > 0) giveUp(file);
  while (excess > 0) {
    const period = nextVictim(chains, viewer)?.periods.shift();
    if (period === undefined) break;
    for (const file of period) giveUp(file);
  }
  const isSpent = ({ kind, clusterId, timeMs }: RewindFile): boolean =>
    kind === 'gap' || clusterId === viewer.clusterId
      ? timeMs <= limits.fromMs && !chains.some(({ periods }) => periods[0]?.[0].timeMs < timeMs)
      : !chains.some((chain) => chain.clusterId === clusterId && chain.periods.length > 0);
  return [...surplus, ...files.filter((file) => !holdsData(file) && isSpent(file))];
}

/** Returns the time from which a WAL's last period is not needed. */
function endOf(chain: Chain, files: readonly RewindFile[], viewer: Viewer): number {
  if (chain.clusterId === viewer.clusterId) return isOf(chain, viewer) ? viewer.reachMs : Number.POSITIVE_INFINITY;
  return endsOf(files).find(({ clusterId }) => clusterId === chain.clusterId)?.timeMs ?? 0;
}

function takeExpired({ periods }: Chain, endMs: number, fromMs: number): RewindFile[] {
  const kept = periods.findIndex((_period, i) => (periods[i + 1]?.[0].timeMs ?? endMs) > fromMs);
  return periods.splice(0, kept < 0 ? periods.length : kept).flat();
}

/**
 * Returns the snapshots that a replay can replace. Each period needs the newest snapshot from before its start. Those
 * on both sides of a version switch stay too, because one version of the code may be unable to replay across it.
 */
function optionalSnapshots({ periods }: Chain): RewindFile[] {
  const starts = periods.map(([{ timeMs }]) => timeMs);
  const snapshots = periods.flat().filter(({ kind }) => kind === 'snapshot');
  return groupBy(snapshots, ({ shard }) => shard).flatMap((own) =>
    own
      .sort((one, other) => one.at - other.at)
      .filter(({ modifiedMs, version }, i) => {
        const [previous, next] = [own[i - 1] ?? own[i], own[i + 1]];
        if (next === undefined || next.version !== version || previous.version !== version) return false;
        return !starts.some((startMs) => modifiedMs <= startMs && startMs < next.modifiedMs);
      }),
  );
}

/** Earlier generations go first. Otherwise the largest WAL gives way, so that it cannot crowd out a quiet one. */
function nextVictim(chains: readonly Chain[], viewer: Viewer): Chain | undefined {
  const left = chains.filter(({ periods }) => periods.length > 0);
  const earlier = left.filter(({ clusterId }) => clusterId !== viewer.clusterId);
  if (earlier.length > 0) return earlier.sort((one, other) => one.periods[0][0].timeMs - other.periods[0][0].timeMs)[0];
  const sizes = left.map(({ periods }) => sumBytes(periods.flat()));
  const own = left.findIndex((chain) => isOf(chain, viewer));
  // A WAL can recycle only its own segments.
  return own >= 0 && 2 * sizes[own] >= Math.max(...sizes) ? left[own] : left[sizes.indexOf(Math.max(...sizes))];
}

/** What one WAL has beside its rewind files. */
export interface FilesInUse {
  /** The time of each shard's oldest snapshot, or 0 if it has none. */
  oldest: ReadonlyMap<number, number>;
  /** True if the WAL begins after the segment with this number. */
  isRetired(segment: number): boolean;
}

/**
 * Returns the earliest time from which on the periods and the files in use reach every state, or Infinity if the periods
 * add nothing. A period's name is only a promise, because anyone may have deleted some of its files.
 */
function reachOf(periods: readonly RewindFile[][], inUse: FilesInUse): number {
  const segments = periods.flat().filter(({ kind }) => kind === 'seg');
  const numbers = new Set(segments.map(({ at }) => at));
  const last = segments.reduce((highest, { at }) => Math.max(highest, at), -1);
  if (inUse.isRetired(last + 1)) return Number.POSITIVE_INFINITY;
  let first = last + 1;
  while (numbers.has(first - 1)) first -= 1;
  const begins = (period: RewindFile[]): boolean =>
    period.some(({ kind, at, version }) => kind === 'seg' && version === 0 && at >= first) &&
    !period.some(({ kind, at }) => kind === 'seg' && at < first);
  const from = first === 0 ? 0 : periods.findIndex(begins);
  if (periods[from] === undefined) return Number.POSITIVE_INFINITY;
  const { timeMs } = periods[from][0];
  // A log that begins with its first slot needs no snapshot.
  if (timeMs === 0) return first === 0 ? 0 : reachOf(periods.slice(from + 1), inUse);
  const oldest = new Map(inUse.oldest);
  for (const { kind, shard, modifiedMs } of periods.slice(from).flat())
    if (kind === 'snapshot' && oldest.has(shard)) oldest.set(shard, Math.min(oldest.get(shard) as number, modifiedMs));
  return Math.ceil(oldest.values().reduce((latest, ms) => Math.max(latest, ms), timeMs));
}

/** Returns the earliest time from which on every state of the viewer's shards can be reached, or 0 for all time. */
export function earliestTime(files: readonly RewindFile[], viewer: Viewer, inUse: FilesInUse): number {
  const chains = chainsOf(files);
  const periodsOf = (of: Pick<Viewer, 'clusterId' | 'log'>): RewindFile[][] =>
    chains.find((chain) => isOf(chain, of))?.periods ?? [];
  const gaps = files.filter(({ kind }) => kind === 'gap').map(({ timeMs }) => timeMs);
  let earliestMs = Math.min(reachOf(periodsOf(viewer), inUse), Math.ceil(viewer.reachMs));
  for (const { clusterId, log: logs, shard: shards, timeMs: endMs } of endsOf(files)) {
    // An earlier generation counts only if the next one reaches back to its end.
    if (clusterId === viewer.clusterId || earliestMs > endMs) continue;
    const times = Array.from({ length: logs }, (_, log) => {
      const hosted = Array.from({ length: Math.ceil((shards - log) / logs) }, (_shard, i) => log + i * logs);
      const oldest = new Map(hosted.map((shard) => [shard, Number.POSITIVE_INFINITY]));
      return reachOf(periodsOf({ clusterId, log }), { oldest, isRetired: () => false });
    });
    earliestMs = Math.min(earliestMs, Math.max(...times));
  }
  return gaps.reduce((latest, timeMs) => Math.max(latest, timeMs), earliestMs);
}
