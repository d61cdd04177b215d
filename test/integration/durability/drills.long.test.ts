/** Follows the runbooks with the `synod` command in one shell, and checks the output that the script's comments promise. */
import { readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { paste } from '../../support/pasted-shell.ts';

const test = suite('integration/durability/drills');

/** Returns the expected outputs, from the comments that begin with an arrow. */
function promisesOf(script: string): string[] {
  return [...script.matchAll(/# → (.*)$/gm)].map(([, words]) => words as string);
}

test('every disaster drill prints the expected output', async () => {
  const script = readFileSync(new URL('../../../../test/integration/durability/drills.sh', import.meta.url), 'utf8');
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
