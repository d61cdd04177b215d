/**
 * `npm run verify -- endurance` runs a simulated cluster at full load, for 24 virtual hours by default, and samples its
 * disk and memory use. It exits with 1 if either grows, or if members diverge.
 */
import { collectGarbage } from '../../src/platform/memory/gc-pressure.ts';
import { JSON_FLAG, runCommand, whole } from './arguments.ts';
import { Endurance, type EnduranceSample, TICKS_PER_HOUR } from './endurance.ts';
import { gitCommit } from './git-commit.ts';

const HOURS_MAX = 100_000;
const MIB = 2 ** 20;

function memoryInUse(): number {
  collectGarbage();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

const FLAGS = [
  whole('seed', 1, 0, Number.MAX_SAFE_INTEGER, 'decides everything'),
  whole('hours', 24, 1, HOURS_MAX, 'virtual hours'),
  whole('samples', 4, 1, 3600, 'samples of disk and memory per hour'),
  JSON_FLAG,
];

await runCommand('npm run verify -- endurance --', FLAGS, (values) => {
  const [seed, hours, samples] = [values['seed'], values['hours'], values['samples']].map(Number) as [
    number,
    number,
    number,
  ];
  const started = performance.now();
  const endurance = new Endurance(seed, TICKS_PER_HOUR, memoryInUse);
  endurance.run(hours, samples, (sample) => {
    if (!values['json']) console.log(lineOf(sample));
  });
  const growth = endurance.growth();
  const seconds = (performance.now() - started) / 1000;
  const last = endurance.samples.at(-1);
  const isSound = endurance.violation === '' && growth === '' && (last?.commands ?? 0) > 0;
  if (values['json'])
    console.log(
      JSON.stringify({
        seed,
        hours,
        isSound,
        violation: endurance.violation,
        growth,
        seconds,
        gitCommit: gitCommit(),
        samples: endurance.samples,
      }),
    );
  else if (!isSound) console.log(`FAILED: ${endurance.violation || growth || 'nothing was acknowledged'}`);
  else console.log(`${hours} virtual hours in ${Math.round(seconds)} s: disk and memory are constant`);
  if (!isSound) process.exitCode = 1;
});

function lineOf(sample: EnduranceSample): string {
  const mib = (bytes: number): string => `${(bytes / MIB).toFixed(1).padStart(7)} MiB`;
  return [
    `hour ${(sample.tick / TICKS_PER_HOUR).toFixed(2).padStart(6)}`,
    `${String(sample.commands).padStart(9)} commands`,
    `log ${mib(sample.logKeptBytes)} in ${mib(sample.segmentBytes)}`,
    `snapshots ${mib(sample.snapshotBytes)} (${sample.snapshots} taken, ${sample.installs} installed)`,
    `memory ${mib(sample.memoryBytes)}`,
  ].join('  ');
}
