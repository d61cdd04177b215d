/** Turns the flags into the steps of a run: which cases, in which order, and about how long each takes. */

import { suggestName } from '../src/base/suggest.ts';
import { FlagError } from '../src/cli/args/flags.ts';
import { HEADLINE, type Settings, type SuiteName } from './harness/flags.ts';
import { type BenchCase, runCase } from './harness/harness.ts';
import { durationText, type Step, secondsOf } from './harness/step.ts';
import { SUITE_LIST } from './suites/list.ts';

/** A smoke run skips these cases, because each differs little from another case. */
const VARIANTS = [
  ...['put-many-64', 'put-1k', 'put-16k', 'http-64', 'lanes-1k', 'four-shards-64'],
  ...['catch-up-slow-reads', 'catch-up-one-process', 'written-10m', 'client-4096', 'lane-rdma-shm'],
  ...['pipeline-60ms', 'costly-queries'],
];
/** With its start, warm-up and peers, an average case takes this many times as long as it measures. */
const CASE_TIMES = 5;
const START_SECONDS = 0.5;

/** Returns the steps of the run. Throws FlagError if `--only` selects no case. */
export async function planOf(settings: Settings): Promise<Step[]> {
  const { suites, only, smoke } = settings;
  const steps: Step[] = [];
  const known: string[] = [];
  const isSelected = (name: string): boolean => {
    known.push(name);
    return name.includes(only) && (!smoke || name === only || !VARIANTS.includes(name));
  };
  for (const suite of suites) steps.push(...(await stepsOf(suite, settings, isSelected)));
  if (steps.length === 0) {
    const near = suggestName(only, known);
    const hint = near === undefined ? '--list shows the names' : `did you mean ${near}?`;
    throw new FlagError(
      '--only',
      `no case of ${suites.length > 3 ? 'any suite' : suites.join(' or ')} contains '${only}'; ${hint}`,
    );
  }
  // The default run has the page's first plot, and these cases give the next two. The overload suite takes too long.
  if (settings.html !== undefined && only === '' && suites.join() === HEADLINE) {
    steps.push(...(await stepsOf('calls', settings, (name) => name === 'latency')));
    steps.push(...(await stepsOf('shards', settings, (name) => name.startsWith('shards-'))));
  }
  return steps;
}

async function stepsOf(suite: SuiteName, settings: Settings, isSelected: (name: string) => boolean): Promise<Step[]> {
  const entry = SUITE_LIST[suite];
  if ('steps' in entry) return entry.steps(settings, isSelected);
  const stepOf = (one: BenchCase): Step => ({
    suite,
    names: [one.name],
    seconds: START_SECONDS + (one.times ?? CASE_TIMES) * settings.seconds,
    run: async (machine) => [await runCase(one, settings, machine)],
  });
  try {
    return (await entry.cases(settings)).filter(({ name }) => isSelected(name)).map(stepOf);
  } catch (error) {
    // A suite that cannot be loaded is one failing case, so that the other suites still run.
    return [stepOf({ suite, name: 'load', run: () => Promise.reject(error) })];
  }
}

/** Formats the steps for `--list`: each suite with its purpose and duration, and then its cases. */
export function listLines(steps: readonly Step[]): string[] {
  return [...new Set(steps.map(({ suite }) => suite))].flatMap((suite) => {
    const own = steps.filter((step) => step.suite === suite);
    const { about } = SUITE_LIST[suite as SuiteName];
    const names = own.flatMap((step) => step.names).join(' ');
    const wrapped = names.match(/\S.{0,110}(?= |$)/g) ?? [];
    return [`${suite}: ${about} (${durationText(secondsOf(own))})`, ...wrapped.map((line) => `    ${line}`)];
  });
}
