/** The JavaScript programs of the manual's pages, run as pasted: a block with a file name in its first comment is saved under it. */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const ROOT = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..');
const RUN_MS = 60_000;

const test = suite('integration/manual');

let home = '';
test.before.each(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-manual-'));
  mkdirSync(join(home, 'node_modules'));
  symlinkSync(ROOT, join(home, 'node_modules', 'synod'));
});
test.after.each(() => rmSync(home, { recursive: true, force: true }));

const blocksOf = (page: string): string[] =>
  [...readFileSync(join(ROOT, page), 'utf8').matchAll(/```js\n([\s\S]*?)```/g)].map((match) => match[1] as string);

function run(program: string): string {
  writeFileSync(join(home, 'program.mjs'), program);
  const { status, stdout, stderr } = spawnSync(process.execPath, ['program.mjs'], {
    cwd: home,
    encoding: 'utf8',
    timeout: RUN_MS,
  });
  assert.is(status, 0, `${stdout}${stderr}`);
  return stdout;
}

test('the machine of the manual counts, also after it was opened again', () => {
  const [machine, program] = blocksOf('src/docs/machines.md') as [string, string];
  const name = /^\/\/ (\S+\.mjs)/.exec(machine)?.[1] as string;
  writeFileSync(join(home, name), machine);
  assert.is(run(program), '1\n');
  assert.is(run(program), '2\n');
});

test('the machine that takes batches answers alike by both of its ways', () => {
  const [machine, program] = blocksOf('src/docs/machines.md').slice(2) as [string, string];
  const without = (method: string): string => {
    assert.ok(machine.includes(method));
    return machine.replace(method, `${method} throw new Error('not this way');`);
  };
  writeFileSync(join(home, 'total.mjs'), without('apply(command, reply) {'));
  assert.is(run(program), '1 3 6\n');
  writeFileSync(join(home, 'total.mjs'), without('applyBatch(batch, replies) {').replace('contract: 2,', ''));
  assert.is(run(program), '7 9 12\n');
});

test('the first program of each page prints what its comments say', () => {
  for (const page of ['src/docs/store.md', 'src/docs/recipes.md']) {
    const [program] = blocksOf(page) as [string];
    const printed = /console\.log\(.*\/\/ (.*)/.exec(program)?.[1];
    assert.is(run(program), `${printed}\n`, page);
  }
});

test.run();
