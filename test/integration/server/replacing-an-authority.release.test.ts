/** Runs the manual's steps that replace an authority, while one client keeps writing and watching. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { blocksOf, paste } from '../../support/pasted-shell.ts';

const test = suite('integration/server/replacing-an-authority');

/** It counts until the file `stop` appears, and once more after that. Any failed call ends it with an error. */
const CLIENT = `
import assert from 'node:assert';
import { existsSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { kv, openClient } from '${new URL('../../../src/client/index.js', import.meta.url)}';
const tls = { ca: 'app/ca.pem', cert: 'app/client-app.pem', key: 'app/client-app-key.pem' };
const client = openClient({ url: [1, 2, 3].map((id) => 'https://127.0.0.1:724' + id), tls, timeoutMs: 30000 });
const changes = kv(client).watch('count', { initial: true })[Symbol.asyncIterator]();
for (let count = 1, isLast = false; !isLast; count++) {
  isLast = existsSync('stop');
  await kv(client).put('count', String(count));
  let change;
  do change = (await changes.next()).value;
  while (change.key === undefined);
  assert.equal(change.value, String(count));
  if (count === 1) writeFileSync('begun', '');
  await pause(100);
}
await client.close();
console.log('no call failed');
`;

test('no call fails and no change is missed, and in the end only the new authority is accepted', async () => {
  const [setup, steps] = blocksOf('Replacing an authority');
  const output = await paste(
    [
      "set -e; trap 'kill $(jobs -p); wait' EXIT",
      setup,
      `cat > client.mjs <<'END'${CLIENT}END`,
      'node client.mjs & client=$!',
      'until [ -e begun ]; do kill -0 $client; sleep 0.1; done',
      steps,
      'touch stop; wait $client',
    ].join('\n'),
  );
  assert.match(output, 'no call failed');
  assert.match(output, 'The client certificate was refused');
});

test.run();
