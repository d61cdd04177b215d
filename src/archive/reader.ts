/**
 * Makes an ordinary backup from an archive, without any node. It chooses a base and the log after it (timeline.ts,
 * download.ts), and leaves the choice of slots and the replay to the code for a stopped node (backup/earlier-state.ts).
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { refuseFuture, stateIn } from '../backup/earlier-state.ts';
import { machineInHead } from '../backup/format.ts';
import { listSpans, showTime } from '../backup/node-history.ts';
import { backupOfState, type StoppedBackupOptions } from '../backup/offline-source.ts';
import { scratchIn } from '../backup/replay-pager.ts';
import type { Span } from '../backup/shard-history.ts';
import { ShardReplayer } from '../backup/shard-replay.ts';
import { SynodError } from '../base/errors.ts';
import { printable } from '../base/printable.ts';
import { installEnvironment } from '../machine/environment/determinism.ts';
import { describeMachine, loadHostedMachine } from '../machine/hosting/load.ts';
import { loadNative } from '../platform/addon/binding.ts';
import { Download } from './download.ts';
import { type BaseName, headName, type Run, unreadable } from './format.ts';
import { chainOf } from './runs.ts';
import { type Branch, listBranches, type Step, Timeline } from './timeline.ts';

const OTHER_CODE =
  'Name the code that ran at that time with --machine. If the code had just been changed, choose an earlier time with --until, and name the earlier code.';

export interface ArchivedBackupOptions extends Omit<StoppedBackupOptions, 'until'> {
  /** A time in milliseconds since 1970. The default is all that the archive has. */
  until?: number | undefined;
}

export interface ArchiveInspection {
  /** The times that a backup can have, oldest first. */
  spans: Span[];
  /** The moment of a backup without a time. */
  latestMs: number;
  machine: string;
  /** Empty unless several clusters have written to the location at once. */
  branches: Branch[];
}

const refusal = (text: string): SynodError => new SynodError('ERR_SYNOD_CONFIG', text);

export async function inspectArchive(location: string): Promise<ArchiveInspection> {
  const timeline = await Timeline.read(location);
  const last = timeline.line.at(-1) as Run;
  await timeline.refuseHeadless();
  const chain = chainOf(timeline.runs, last);
  if (typeof chain === 'string') throw unreadable(headName(chain));
  const [forkMs, [step]] = [await timeline.forkMs(), await timeline.stepsFrom(last)];
  return {
    spans: await timeline.spans(),
    latestMs: await timeline.endOf(step),
    machine: printable(last.machine.label),
    branches: Number.isFinite(forkMs) ? await timeline.branches(forkMs) : [],
  };
}

/**
 * Yields the bytes of a backup. Throws ERR_SYNOD_CONFIG if the archive does not hold the time, ERR_SYNOD_BACKUP if an
 * object is missing or damaged, and ERR_SYNOD_REPLAY_DIFFERS for other code than the cluster ran.
 */
export async function* backupArchived(
  location: string,
  options: ArchivedBackupOptions = {},
): AsyncGenerator<Uint8Array> {
  const { until: timeMs = Number.POSITIVE_INFINITY } = options;
  if (options.until !== undefined) refuseFuture(timeMs);
  const timeline = await Timeline.read(location);
  const forkMs = await timeline.forkMs();
  if (Number.isFinite(forkMs) && forkMs <= timeMs)
    throw refusal(
      `Several clusters have written to ${timeline.place} since ${showTime(forkMs)}. Name one with --archive: ${listBranches(await timeline.branches(forkMs))}`,
    );
  if (options.until === undefined) await timeline.refuseHeadless();
  const own = timeline.line.findLast(({ base, fromMs }) => base !== undefined && fromMs <= timeMs);
  // The first moments of a run may precede its base. The run that took that base then has an earlier one.
  for (let run = own; own !== undefined && run?.base !== undefined; run = timeline.runs.get(run.base.run)) {
    const chain = chainOf(timeline.runs, run);
    if (typeof chain === 'string' && options.until === undefined) throw unreadable(headName(chain));
    if (typeof chain === 'string' || !timeline.line.includes(chain[0])) break;
    const steps = await timeline.stepsFrom(chain[0]);
    if (options.until !== undefined && (await timeline.endOf(steps.at(-1) as Step)) < timeMs) break;
    if (yield* replay(timeline, { own, base: run.base, steps }, options)) return;
  }
  throw await unreachable(timeline, timeMs);
}

async function unreachable(timeline: Timeline, timeMs: number): Promise<SynodError> {
  const spans = await timeline.spans();
  const wanted = Number.isFinite(timeMs) ? `the state of ${showTime(timeMs)}` : 'a consistent state';
  const held = spans.length > 0 ? `It holds ${listSpans(spans)}. Choose one of these times, or leave` : 'Leave';
  return refusal(`${timeline.place} does not hold ${wanted}. ${held} out --until for the latest state.`);
}

/** Returns false, and yields nothing, if the base is too late. `own` is the run in which the wanted time lies. */
async function* replay(
  timeline: Timeline,
  { own, base, steps }: { own: Run; base: BaseName; steps: Step[] },
  options: ArchivedBackupOptions,
): AsyncGenerator<Uint8Array, boolean> {
  const { until: timeMs = Number.POSITIVE_INFINITY } = options;
  const { builtIn: machine, timeZone } = own.machine;
  using cleanup = new DisposableStack();
  cleanup.defer(installEnvironment(timeZone));
  const folder = mkdtempSync(join(tmpdir(), 'synod-archive-'));
  cleanup.defer(() => rmSync(folder, { recursive: true, force: true }));
  const replayer = cleanup.use(await replayerOf(own, options.machine, folder));
  const download = cleanup.use(new Download(timeline.store, folder));
  const { head, history } = await download.fetch(base, steps, { timeMs, least: own.run });
  if (options.until !== undefined && history.shards.some(({ completeMs }) => completeMs < timeMs))
    throw await unreachable(timeline, timeMs);
  const state = await stateIn(history, { replayer, machine }, timeMs, { takesSlots: false });
  if (state === undefined) return false;
  if (state.untilMs !== undefined) options.onMoment?.(state.untilMs);
  const facts = { lineage: own.cluster.lineage, routesByTag: head.routesByTag, machine, timeZone };
  yield* backupOfState(facts, state, options);
  return true;
}

/** The archive never names code to load, because write access to the store would then allow code execution. */
async function replayerOf({ machine }: Run, given: string | undefined, folder: string): Promise<ShardReplayer> {
  const name = machineInHead(machine.builtIn) || given;
  if (name === undefined) throw refusal(`Name the code of ${printable(machine.label)} with --machine.`);
  const { code } = await describeMachine(name, machine.options);
  const factory = await loadHostedMachine(name, {
    beganAsKv: machine.beganAsKv,
    machineOptions: machine.options,
    code,
  });
  return new ShardReplayer(factory, loadNative('auto').binding, scratchIn(folder), OTHER_CODE);
}
