/** Releases 0.8 to 0.14 wrote these fixtures through stored-refusals-main.ts. They must never be regenerated. */
import { rejects } from 'node:assert';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Cluster, type Node, type Opened, openCluster, openNode, restore } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { LOTS, ROUNDS, writeAuctions } from './stored-refusals.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
const RELEASES_08_TO_12 = ['27dd90b7', '6128d894', '9d2940ec', '39b2e097', '4250dadc'];
const [RELEASE_13, RELEASE_14] = ['afc8f294', '343999b9'];
const FORMATS = { [RELEASE_13]: 10, [RELEASE_14]: 12 };

const test = suite('terms, refusals and the time of a restore stored by releases 0.8 to 0.14');
const more = effort(test.skip, test);

function unpack({ root }: MachineModules, commit: string) {
  unpackFixture(`refusals-${commit}.br`, root);
  return { machine: writeAuctions(root, ENTRY, commit === RELEASE_14), shards: 2, timeoutMs: 120_000, spinUs: 0 };
}

/** A bid that was applied again would be refused with the latest price. */
async function assertWhole(handle: Opened<Cluster | Node, UntypedMachine>, rounds: readonly number[]): Promise<void> {
  for (const lot of LOTS) {
    assert.is(await handle.read(lot, null), rounds.at(-1));
    for (const price of rounds)
      await rejects(handle.propose(lot, 0, { id: `${price}` }), {
        code: 'ERR_SYNOD_REJECTED',
        machineCode: 'LOW',
        machineData: { price, currency: '€' },
      });
  }
}

for (const commit of effort(['27dd90b7', RELEASE_14], [...RELEASES_08_TO_12, RELEASE_13, RELEASE_14])) {
  test(`a restored node of ${commit} continues the terms of its snapshots, and keeps its refusals and the time of the restore`, async () => {
    using scratch = new MachineModules();
    const options = { ...unpack(scratch, commit), directory: scratch.data };
    const { format, restoredAt } = JSON.parse(readFileSync(join(scratch.data, 'node.json'), 'utf8'));
    assert.equal([format, typeof restoredAt], [FORMATS[commit] ?? 6, 'number']);
    const [port] = await freePorts(1);
    await using node = await openNode<UntypedMachine>({ ...options, id: 1, members: `1@127.0.0.1:${port}` });
    await assertWhole(node, ROUNDS);
    assert.is(node.peers.members.restoredAt, restoredAt);
  });

  more(`a backup of ${commit} restores with the data of its refusals`, async () => {
    using scratch = new MachineModules();
    const options = { ...unpack(scratch, commit), directory: join(scratch.root, 'restored'), replicas: 1 };
    await restore(join(scratch.root, 'auctions.synod'), options.directory);
    await using cluster = await openCluster<UntypedMachine>(options);
    await assertWhole(cluster, ROUNDS.slice(0, 1));
  });
}

test.run();
