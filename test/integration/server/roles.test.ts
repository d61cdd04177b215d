/** Runs the manual's access control example exactly as written. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { blocksOf, paste } from '../../support/pasted-shell.ts';

const test = suite('integration/server/roles');

test('a token grants exactly the permissions of its role', async () => {
  const [script] = blocksOf('Access control') as [string];
  const output = await paste(`${script}\necho refused with $?\nkill $!; wait`);
  assert.match(output, /^revision 1$/m);
  assert.match(output, /"grafana" has the role read, but this requires the role write\.\nrefused with 1$/m);
});

test.run();
