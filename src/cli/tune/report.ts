/** The text that `synod tune` prints: what it will measure, one line per trial, and its advice. */

import { formatBytes } from '../../base/format-bytes.ts';
import { reshardAdvice } from '../../base/reshard-advice.ts';
import { budgetBytes } from '../../config/memory-budget.ts';
import { describeUnchanged } from '../load/store-changes.ts';
import { settingsLines } from './apply-advice.ts';
import { counted, type Found, type Layout, layoutText } from './search.ts';
import type { Size } from './sizing.ts';
import type { Subject } from './subject.ts';
import { batchSize, type Measured } from './trial.ts';

/** With a shorter warm-up, a trial measures code that V8 has not optimized yet. */
const WARM_MS_MIN = 3000;
const WIDTHS = [5, 6, 7, 12, 9, 9];

export interface Plan {
  baseline: Layout;
  candidates: readonly Layout[];
  shardsMin: number;
  /** The most trials that the search takes, and the time of each. */
  trials: number;
  trialMs: number;
  warmMs: number;
}

export interface Advice {
  found: Found;
  size: Size;
  /** The lines that say how to change the cluster of `--directory`. */
  apply: string[] | undefined;
  needsReshard: boolean;
}

export function subjectText({ load, config, isNode, existing, unused }: Subject, cores: number): string {
  const size = batchSize(load.inFlight);
  const call = `${load.commands === undefined ? 'store.put' : 'propose'}${size > 1 ? `Many of ${size}` : ''}`;
  const what = load.commands === undefined ? `${load.payload} bytes each` : `on ${config.machine}`;
  return [
    `Load: one thread calls ${call}, with ${counted(load.inFlight, 'command')} in flight, ${what}.`,
    `Host: ${counted(cores, 'core')} for ${counted(config.replicas, 'replica')} in this process.`,
    ...(load.backup === undefined
      ? []
      : [`Data: each trial first restores ${load.backup.file}, which takes extra time.`]),
    ...(isNode ? ['This host stands for one node. The trials have no network, so nodes reach lower rates.'] : []),
    ...(existing?.hasUserMachine === true && load.commands === undefined
      ? [
          `${existing.directory} belongs to a machine of your own. Pass --machine and --command to measure that machine.`,
        ]
      : []),
    ...(unused.length > 0 ? [`The trials leave out these settings of the file: ${unused.join(', ')}.`] : []),
    'A short first run measures the size of the state.',
  ].join('\n');
}

export function planText({ baseline, candidates, shardsMin, trials, trialMs, warmMs }: Plan, keys: number): string {
  const seconds = Math.round((trials * trialMs) / 1000);
  return [
    ...(shardsMin > 1 ? [`${counted(keys, 'key')} need at least ${shardsMin} shards to have room to double.`] : []),
    `Comparing ${counted(candidates.length, 'pair')} with the baseline of ${layoutText(baseline)}.`,
    `This takes up to ${trials} trials and about ${counted(seconds, 'second')}.`,
    ...(warmMs < WARM_MS_MIN ? ['That is too short to warm up the threads. Omit --seconds for reliable advice.'] : []),
    '',
    tableLine(['trial', 'shards', 'workers', 'commands/s', 'p50 ms', 'p99 ms']),
  ].join('\n');
}

export function trialText(number: number, { trials }: Plan, row: Layout & Measured): string {
  const rate = Math.round(row.perSecond).toLocaleString('en-US');
  return tableLine([`${number}/${trials}`, row.shards, row.workers, rate, row.p50Ms.toFixed(2), row.p99Ms.toFixed(2)]);
}

/** The text ends with lines of YAML, so that they can be pasted. `last` is the last trial. */
export function adviceText(advice: Advice, subject: Subject, { baseline }: Plan, keys: number, last: Measured): string {
  const { found, size, apply, needsReshard } = advice;
  const device = `${last.device}${last.durable ? '' : ', not durable'}`;
  const rejected = Math.round(100 * last.rejectedShare);
  const fits = size.memoryBytes <= (budgetBytes(subject.config.memoryBytesMax) || Number.POSITIVE_INFINITY);
  return [
    `\nCompared with ${layoutText(baseline)} (log device ${device}):`,
    ...found.reasons.map((reason) => `  ${reason}`),
    verdictText(found),
    ...(rejected > 0 ? [`The machine rejected ${rejected} % of the calls, so --command may not be typical.`] : []),
    ...(last.coldBytes > 0
      ? [`The last trial had ${formatBytes(last.coldBytes)} on disk, and made ${counted(last.coldReads, 'cold read')}.`]
      : []),
    ...(rejected > 50 ? [] : describeUnchanged(last.unchangedShare)),
    `\nEach of ${counted(subject.members, subject.isNode ? 'node' : 'replica')}, with ${counted(keys, 'key')}, needs about`,
    `  threads  ${size.threads} busy`,
    `  memory   ${formatBytes(size.memoryBytes)}${fits ? '' : ', which is more than this process may use'}`,
    `  disk     ${formatBytes(size.diskBytes)}${size.coldBytes > 0 ? `, of which coldBytesMax must allow ${formatBytes(size.coldBytes)}` : ''}`,
    ...(fits || subject.isPaged
      ? []
      : ["With coldBytesMax, the store and machines with state: 'store' need far less memory."]),
    ...(subject.load.commands === undefined || subject.isPaged
      ? []
      : ['A plain state of objects may need several times that memory.']),
    `\n${apply?.join('\n') ?? `If the cluster has data, ${reshardAdvice('these settings')}.`}`,
    '\n# Recommended settings',
    ...settingsLines(found.best, needsReshard || apply === undefined),
  ].join('\n');
}

function verdictText({ best, verdict, noisePercent }: Found): string {
  if (verdict === 'faster')
    return `The best pair is ${layoutText(best)}. Its gain exceeds the noise of ${noisePercent} %.`;
  if (verdict === 'unchanged') return `No pair is clearly faster, so use the baseline of ${layoutText(best)}.`;
  return (
    `Too noisy to tell the pairs apart: trials of the same settings differ by ${noisePercent} %.\n` +
    `Use the baseline of ${layoutText(best)}, or run this again on an idle host.`
  );
}

function tableLine(cells: readonly (string | number)[]): string {
  return cells.map((cell, column) => String(cell).padStart(WIDTHS[column])).join('  ');
}
