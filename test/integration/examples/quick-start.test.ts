/** Runs the README's and the manual's three-node and TLS examples exactly as written. */
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { blocksOf, paste } from '../../support/pasted-shell.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));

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

test("the README's three nodes keep counting after one is killed, and that one catches up", async () => {
  const program = /```js\n(\/\/ counter\.mjs.*?)```/s.exec(readFileSync(`${ROOT}README.md`, 'utf8'))?.[1];
  const out = await paste(`set -e
    trap 'kill $(jobs -p); wait' EXIT
    ln -s '${ROOT}' node_modules/synod
    cat > counter.mjs <<'END'\n${program}END
    start() { '${process.execPath}' counter.mjs $1 >> counts & }
    counted() { grep -c "^node $1: [0-9]" counts || true; }
    # Waits until the node has printed this many more numbers.
    follow() { goal=$(($(counted $1) + $2)); until [ $(counted $1) -ge $goal ]; do sleep 0.1; done; }
    touch counts
    start 2; start 3; start 1
    follow 1 1
    kill -9 $!; wait $! || true
    echo killed >> counts
    follow 2 2; follow 3 1
    echo restarted >> counts
    start 1; follow 1 1
    cat counts`);
  const countsOf = (text: string, id = '\\d'): number[] =>
    Array.from(text.matchAll(RegExp(`^node ${id}: (\\d+)$`, 'gm')), ([, count]) => Number(count));
  const [before, during, after] = out.split(/^(?:killed|restarted)$/m);
  assert.is(new Set(countsOf(out)).size, countsOf(out).length, out);
  for (const id of ['2', '3']) assert.ok(Math.max(...countsOf(during, id)) > Math.max(...countsOf(before, '1')), out);
  assert.ok(countsOf(after, '1')[0] > Math.max(...countsOf(before + during)), out);
});

more('three processes connect with TLS certificates', async () => {
  const out = await paste(blocksOf('TLS')[0] as string);
  assert.match(out, /^certs\/node-3-key\.pem$/m);
  assert.match(out, /^[23] +up +tls /m, out);
  assert.match(out, /^revision 1$/m);
});

more("the manual's program opens a node that joins two others", async () => {
  const page = readFileSync(`${ROOT}src/docs/using.md`, 'utf8');
  const program = /```js\n(import \{ kv, openNode \}.*?)```/s.exec(page)?.[1].replaceAll('@10.0.0.', '@127.0.0.');
  const out = await paste(`set -e
    trap 'kill $(jobs -p); wait' EXIT
    ln -s '${ROOT}' node_modules/synod
    synod cert tls --nodes 1,2,3
    for id in 2 3; do
      synod node --id $id --members 1@127.0.0.1:7101,2@127.0.0.2:7101,3@127.0.0.3:7101 --directory node-$id --bootstrap \\
        --tls-ca tls/ca.pem --tls-cert tls/node-$id.pem --tls-key tls/node-$id-key.pem &
    done
    '${process.execPath}' --input-type=module <<'END'\n${program}END`);
  assert.match(out, /^hello$/m);
});

test.run();
