import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('integration/machines/machine-output');
const synod = new URL('../../../src/index.js', import.meta.url);

const MACHINE = `import { defineMachine } from '${synod}';
  export default defineMachine({
    init: () => ({}),
    apply(_state, text) {
      console.log(text);
      process.stderr.write(Buffer.from(text));
    },
    query: () => null,
  });`;

// The program closes the cluster only after it has seen the last line, so output that is held back makes it time out.
const PROGRAM = `import { openCluster } from '${synod}';
  const write = process.stdout.write.bind(process.stdout);
  const seen = new Promise((resolve) => {
    process.stdout.write = (chunk, ...rest) => (String(chunk) === 'three\\n' && resolve(), write(chunk, ...rest));
  });
  const cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 1, machine: './machine.mjs' });
  for (const text of ['one', 'two', 'three']) await cluster.propose('key', text);
  await seen;
  await cluster.close();`;

test("a machine's output appears while its worker runs", () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-output-'));
  try {
    writeFileSync(join(home, 'machine.mjs'), MACHINE);
    writeFileSync(join(home, 'main.mjs'), PROGRAM);
    const run = spawnSync(process.execPath, ['main.mjs'], { cwd: home, encoding: 'utf8', timeout: 120_000 });
    assert.is(run.status, 0, run.stderr);
    assert.is(run.stdout, 'one\ntwo\nthree\n');
    assert.match(run.stderr, 'onetwothree');
  } finally {
    rmSync(home, { recursive: true });
  }
});

test.run();
