/**
 * Runs a few simulator seeds in every test run; `npm run verify -- swarm` runs many more. A run fails if it chooses no
 * value, because it would then test nothing.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../support/effort.ts';
import { FaultCounts } from './fault-counts.ts';
import { runArguments } from './shrink.ts';
import { Simulator } from './simulator.ts';
import { swarmShape } from './swarm-shape.ts';
import { Trace } from './trace.ts';

/** Seed 52 is the first one in which a group stops at a poison command. */
const SEEDS = effort([1, 2], [...Array.from({ length: 36 }, (_, i) => i + 1), 52]);
const TICKS = 2500;

const test = suite('sim smoke');

test('whole clusters survive the faults of a fixed set of seeds, and every kind of fault occurs', () => {
  const total = new FaultCounts();
  for (const seed of SEEDS) {
    const options = { seed, ticks: TICKS, ...swarmShape(seed), swarm: true };
    const result = new Simulator(options).run();
    assert.is(result.violation, '', `npm run sim -- ${runArguments(options).join(' ')}`);
    assert.ok(result.chosen > 0, `seed ${seed} chose nothing`);
    total.add(result.counts);
  }
  const missing = Object.keys(total).filter((name) => total[name as keyof FaultCounts] === 0 && !total.isReport(name));
  assert.equal(effort([], missing), [], 'with few seeds some never strike');
});

test('the same seed gives the same run', () => {
  const run = (): string =>
    JSON.stringify(new Simulator({ seed: 77, ticks: 1000, replicas: 3, clients: 3, swarm: true }).run());
  assert.is(run(), run());
});

test('the full trace of a seed is byte-identical across runs, with or without nodes', () => {
  const trace = (nodes: boolean): string => {
    const lines: string[] = [];
    const options = { seed: 78, ticks: 1000, replicas: 3, clients: 3, groups: 2, nodes, swarm: true };
    new Simulator(options, new Trace((line) => lines.push(line))).run();
    return lines.join('\n');
  };
  for (const nodes of effort([true], [false, true])) {
    const first = trace(nodes);
    assert.ok(first.includes('ACCEPTED') && first.length > 10_000, 'frames are lines');
    assert.ok(first === trace(nodes), 'two runs differ');
  }
});

test.run();
