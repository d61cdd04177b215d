/**
 * Runs the manual's disaster drills exactly as written, in one shell, and checks the output that their comments
 * promise.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { blocksOf, paste } from '../../support/pasted-shell.ts';

const test = suite('integration/durability/drills');

/** Returns the expected outputs, from the comments that begin with an arrow. */
function promisesOf(script: string): string[] {
  return [...script.matchAll(/# → (.*)$/gm)].map(([, words]) => words as string);
}

test('every disaster drill of the manual prints the expected output', async () => {
  const script = blocksOf('Disaster drills').join('\n');
  const promises = promisesOf(script);
  assert.ok(promises.length >= 8, `${promises.length} promises`);
  const output = await paste(script);
  let from = 0;
  for (const words of promises) {
    const at = output.indexOf(`\n${words}`, from);
    assert.ok(at >= 0, `'${words}' is missing behind character ${from} of:\n${output}`);
    from = at + words.length;
  }
});

test.run();
