/** Tests that a failure in any step of opening stops the threads and releases the directory. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { closeOnFailure, startCoordinator } from '../../../src/coordinator/open.ts';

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

test.run();
