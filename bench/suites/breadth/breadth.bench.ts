/**
 * Times each feature through each interface, on a small and a large input, beside a floor or a peer. A case is named
 * `interface:feature:size`. The cases of an interface share their clusters, and so find the code compiled.
 */
import type { Settings } from '../../harness/flags.ts';
import { runCase, withScratch } from '../../harness/harness.ts';
import type { Figures, Row } from '../../harness/row.ts';
import type { Step } from '../../harness/step.ts';
import { cell, timesText } from '../../report/text.ts';
import { closing } from '../calls/setup.ts';
import type { Interface, OwnFeature } from './feature.ts';
import { HANDLE_FEATURES } from './handle-features.ts';
import { through } from './handles.ts';
import { HTTP_FEATURES } from './http-features.ts';
import { DEFAULT_INPUT, type Input } from './inputs.ts';
import { PROCESS_FEATURES } from './process-features.ts';
import { REDIS_FEATURES } from './redis-features.ts';
import { Targets } from './targets.ts';
import { compareSides } from './turns.ts';

const SUITE = 'breadth';
const SETUP_SECONDS = 0.5;

const onHandle = (via: Parameters<typeof through>[0]): Record<string, OwnFeature> =>
  Object.fromEntries(Object.entries(HANDLE_FEATURES).map(([name, feature]) => [name, through(via, name, feature)]));

const FEATURES: Readonly<Record<Interface, Readonly<Record<string, OwnFeature>>>> = {
  embedded: onHandle('embedded'),
  thread: onHandle('thread'),
  client: onHandle('client'),
  http: HTTP_FEATURES,
  redis: REDIS_FEATURES,
  process: PROCESS_FEATURES,
};

interface Case {
  name: string;
  feature: OwnFeature;
  input: Input;
}

function casesOf(via: Interface, { seed, smoke }: Settings): Case[] {
  return Object.entries(FEATURES[via]).flatMap(([name, feature]) => {
    const sizes = { small: {}, ...(!smoke && feature.large && { large: feature.large }) };
    return Object.entries(sizes).map(([size, more]) => ({
      name: `${via}:${name}:${size}`,
      feature,
      input: { ...DEFAULT_INPUT, ...feature.small, ...more, seed, prefix: `${name}.${size}.` },
    }));
  });
}

function measure(via: Interface, { feature, input }: Case, targets: Targets, settings: Settings): Promise<Figures> {
  return closing(async (closers) => {
    if (process.platform !== 'linux' && via !== 'embedded' && via !== 'thread')
      return { skipped: 'only Linux reports the CPU time of another process' };
    const sides = await feature.sides(targets, { input, closers });
    if (typeof sides === 'string') return { skipped: sides };
    return { ...(await compareSides(sides, settings)), beside: feature.beside };
  });
}

function stepOf(via: Interface, cases: readonly Case[], settings: Settings): Step {
  return {
    suite: SUITE,
    names: cases.map(({ name }) => name),
    seconds: cases.length * (SETUP_SECONDS + settings.seconds),
    run: (machine, progress) =>
      withScratch(`${SUITE}-${via}`, settings, (scratch) =>
        closing(async (closers) => {
          const targets = new Targets(scratch, closers);
          const rows: Row[] = [];
          for (const one of cases) {
            const run = () => measure(via, one, targets, settings);
            const row = await runCase({ suite: SUITE, name: one.name, run }, settings, machine);
            rows.push(row);
            // The table comes minutes later, and not at all if the run is interrupted.
            if (!settings.smoke) progress(`${one.name} ${row.ok ? cell(row['times'], timesText) : 'FAILED'}`);
          }
          return rows;
        }),
      ),
  };
}

export function breadthSteps(settings: Settings, isSelected: (name: string) => boolean): Step[] {
  return (Object.keys(FEATURES) as Interface[]).flatMap((via) => {
    const cases = casesOf(via, settings).filter(({ name }) => isSelected(name));
    return cases.length === 0 ? [] : [stepOf(via, cases, settings)];
  });
}
