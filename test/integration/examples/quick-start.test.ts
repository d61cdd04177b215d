/** Runs the manual's three-node and TLS examples exactly as written. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { blocksOf, paste } from '../../support/pasted-shell.ts';

const test = suite('integration/examples/quick-start');
const more = effort(test.skip, test);

test('with three processes, a value survives stopping a node, and the node rejoins', async () => {
  const out = await paste(blocksOf('Three nodes')[0] as string);
  for (const id of [1, 2, 3])
    assert.match(out, new RegExp(`^node ${id} is open: nodes at 127\\.0\\.0\\.1:710${id}`, 'm'));
  assert.match(out, /^revision 1$/m);
  assert.match(out, /^hello$/m);
  assert.is(out.match(/^node 1 is open/gm)?.length, 2);
  assert.match(out, /^node [123] · 4 shards[\s\S]*node 1 · 4 shards/m, out);
});

more('three processes connect with TLS certificates', async () => {
  const out = await paste(blocksOf('TLS')[0] as string);
  assert.match(out, /^certs\/node-3-key\.pem$/m);
  assert.match(out, /^[23] +up +tls /m, out);
  assert.match(out, /^revision 1$/m);
});

test.run();
