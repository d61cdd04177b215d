/**
 * The manual's programs that need preparation, or whose text promises more than one run shows.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { compiledWallets } from '../../support/tutorial-wallets.ts';
import { makeProject, ROOT, runIn } from './project.ts';

const test = suite('integration/examples/manual');
const more = effort(test.skip, test);

let home = '';
test.before.each(() => {
  home = makeProject();
});
test.after.each(() => rmSync(home, { recursive: true, force: true }));

const blocksOf = (page: string): string[] =>
  [...readFileSync(join(ROOT, page), 'utf8').matchAll(/```js\n([\s\S]*?)```/g)].map((match) => match[1] as string);

function run(program: string, exitCode = 0): string {
  writeFileSync(join(home, 'program.mjs'), program);
  const { status, stdout, stderr } = runIn(home, 'program.mjs');
  assert.is(status, exitCode, `${stdout}${stderr}`);
  return exitCode === 0 ? stdout : stderr;
}

/** Returns the machine whose first comment names `file`, and the program that follows it. */
function machineExample(file: string): [string, string] {
  const blocks = blocksOf('src/docs/raw-machines.md');
  return blocks.slice(blocks.findIndex((block) => block.startsWith(`// ${file}`))) as [string, string];
}

test('a migration is tried on a backup, and a step that throws fails only the trial', () => {
  const [first, second] = compiledWallets();
  const trial = blocksOf('src/docs/changing-a-machine.md')[0].replace('wallet.ts', 'wallet.mjs');
  writeFileSync(join(home, 'wallet.mjs'), first);
  run(`import { openCluster } from 'synod';
    const wallets = await openCluster({ directory: './live', machine: './wallet.mjs', shards: 2, replicas: 1 });
    await wallets.propose('ann', { type: 'deposit', amount: 30 });
    await wallets.backup('./wallets.backup');
    await wallets.close();`);
  writeFileSync(join(home, 'wallet.mjs'), second.replace('state.put("fee", 1)', 'state.no.such'));
  assert.match(run(trial, 1), /ERR_SYNOD_MACHINE_FAILED/);
  rmSync(join(home, 'trial'), { recursive: true });
  writeFileSync(join(home, 'wallet.mjs'), second);
  assert.match(run(trial), /^30$/m);
});

more('the raw machine of the manual keeps its counts across runs', () => {
  const [machine, program] = machineExample('tally.mjs');
  writeFileSync(join(home, 'tally.mjs'), machine);
  assert.is(run(program), '1\n');
  assert.is(run(program), '2\n');
});

more('a raw machine gets batches if it has applyBatch', () => {
  const [machine, program] = machineExample('tally.mjs');
  const applyBatch = `applyBatch(batch, replies) {
    for (let i = 0; i < batch.count; i++) { replies.words[replies.offset >> 2] = 77; replies.end(4); }
  },`;
  const runWith = (members: string): string => {
    rmSync(join(home, 'tallies'), { recursive: true, force: true });
    writeFileSync(join(home, 'tally.mjs'), machine.replace('return {', `return { ${members}`));
    return run(program);
  };
  assert.equal([runWith(applyBatch), runWith('')], ['77\n', '1\n']);
});

test.run();
