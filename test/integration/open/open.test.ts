/** Tests that a failure in any step of opening stops the threads and releases the directory. */

import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { closeOnFailure, compileEarly, startCoordinator } from '../../../src/coordinator/open.ts';

/** Returns the steps of opening in order, with the step `failing` made to throw. */
async function stepsOf(failing: string): Promise<string[]> {
  const steps: string[] = [];
  const step = (name: string): void => {
    steps.push(name);
    if (name === failing) throw new Error(name);
  };
  const coordinator = {
    async start(settle?: (short: number[]) => void) {
      step('begin');
      settle?.([]);
    },
    close: async () => step('close'),
  };
  const directory = { settle: () => step('settle'), release: () => step('release') };
  const make = () => {
    step('make');
    return coordinator;
  };
  const opened = startCoordinator(directory, make).then((started) => closeOnFailure(started, async () => step('join')));
  await opened.catch((error: Error) => steps.push(`rejects ${error.message}`));
  return steps;
}

const test = suite('coordinator/open');

test('the directory records the start once all logs are open', async () => {
  assert.equal(await stepsOf('none'), ['make', 'begin', 'settle', 'join']);
});

test('the directory is released if creating the coordinator fails, and otherwise when the coordinator closes', async () => {
  assert.equal(await stepsOf('make'), ['make', 'release', 'rejects make']);
  assert.equal(await stepsOf('begin'), ['make', 'begin', 'close', 'rejects begin']);
  assert.equal(await stepsOf('join'), ['make', 'begin', 'settle', 'join', 'close', 'rejects join']);
});

test('compileEarly sets the flag only on V8 versions that support it', () => {
  const flags: string[] = [];
  for (const version of ['11.3.244.8-node.33', '12.4.254.21-node.33', '13.6.233.10-node.28'])
    compileEarly(version, (flag) => void flags.push(flag));
  assert.equal(flags, ['--interrupt-budget=6000']);
});

test('compileEarly makes V8 optimize a function after fewer calls', () => {
  if (Number.parseInt(process.versions.v8, 10) >= 12) return;
  const url = new URL('../../../src/coordinator/open.js', import.meta.url).href;
  // Bit 4 of the status: compiled by the optimizing compiler.
  const callsUntilCompiled = (before: string): number => {
    const program = `import { compileEarly } from '${url}'; ${before}
      const sum = (n) => { let s = 0; for (let i = 0; i < n; i++) s += i; return s; };
      let calls = 0; while ((%GetOptimizationStatus(sum) & 16) === 0) { sum(10); calls++; } console.log(calls);`;
    const flags = ['--allow-natives-syntax', '--no-concurrent-recompilation', '--input-type=module'];
    const { stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8' });
    assert.ok(Number(stdout) > 0, stderr);
    return Number(stdout);
  };
  assert.ok(3 * callsUntilCompiled('compileEarly();') < callsUntilCompiled(''));
});

test.run();
