/** Release 0.12 wrote these fixtures through stored-habits-main.ts. They must never be regenerated. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, type Opened, restore } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { FORMS, type Form, keysOf, writeHabits } from '../../support/habits.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;

interface Round {
  replies: Record<string, unknown>;
  states: string[];
}

const test = suite('commands of release 0.12 that rely on its rules');
const more = effort(test.skip, test);

function unpack({ root }: MachineModules, form: Form) {
  unpackFixture(`habits-${form}-4250dadc.br`, root);
  const rounds: Round[] = JSON.parse(readFileSync(join(root, 'rounds.json'), 'utf8'));
  return { machine: writeHabits(root, ENTRY, form), shards: form === 'one-shard' ? 1 : 2, rounds };
}

async function assertWhole(cluster: Opened<Cluster, UntypedMachine>, form: Form, rounds: Round[]): Promise<void> {
  const keys = keysOf(form);
  assert.equal(await Promise.all(keys.map((key) => cluster.read(key, null))), rounds.at(-1)?.states);
  for (const [at, { replies }] of rounds.entries()) {
    const { bug, ...accepted } = replies;
    const repeat = (type: string) => cluster.propose(keys[0], { type }, { id: `${type} ${at + 1}` });
    for (const type of ['draw', 'uuid', 'reply']) assert.equal(await repeat(type), accepted[type], type);
    if (form === 'plain') continue;
    assert.is(await repeat('bug').catch(({ code }) => code), bug);
  }
}

for (const form of FORMS) {
  test(`the log of a killed ${form} cluster replays with its old results`, async () => {
    using scratch = new MachineModules();
    const { machine, shards, rounds } = unpack(scratch, form);
    await using cluster = await scratch.open(machine, { shards });
    await assertWhole(cluster, form, rounds);
  });

  more(`its backup restores, for the form ${form}`, async () => {
    using scratch = new MachineModules();
    const { machine, shards, rounds } = unpack(scratch, form);
    const directory = join(scratch.root, 'restored');
    await restore(join(scratch.root, 'habits.synod'), directory);
    await using cluster = await scratch.open(machine, { directory, shards });
    await assertWhole(cluster, form, rounds.slice(0, 1));
  });
}

test.run();
