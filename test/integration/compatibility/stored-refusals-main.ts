/**
 * `stored-refusals-main.js CHECKOUT FOLDER SUFFIX` writes the fixture of stored-refusals.test with the release that is
 * built in CHECKOUT. It holds a backup, and the directory of a node that was restored from it, restarted and killed.
 */
import { rejects } from 'node:assert';
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { LOTS, ROUNDS, writeAuctions } from './stored-refusals.ts';

const [checkout, folder, suffix, role] = process.argv.slice(2);

async function write(): Promise<void> {
  const entry = pathToFileURL(resolve(checkout, 'dist/src/index.js')).href;
  const { openNode, restore } = (await import(entry)) as typeof Synod;
  const [port] = await freePorts(1);
  const [backup, data] = ['auctions.synod', 'data'].map((name) => join(folder, 'stored', name));
  const options = { machine: writeAuctions(folder, entry), shards: 2, timeoutMs: 120_000, spinUs: 0 };
  for (const round of ROUNDS) {
    const place = round === 1 ? { directory: join(folder, 'lost'), bootstrap: true } : { directory: data };
    await using node = await openNode<UntypedMachine>({ ...options, ...place, id: 1, members: `1@127.0.0.1:${port}` });
    for (const lot of LOTS) {
      await node.propose(lot, round);
      await rejects(node.propose(lot, 0, { id: `${round}` }), { machineData: { price: round, currency: '€' } });
    }
    if (round === ROUNDS.at(-1)) process.kill(process.pid, 'SIGKILL');
    if (round > 1) continue;
    await node.backup(backup);
    await restore(backup, data);
  }
}

function store(): void {
  const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
  mkdirSync(join(scratch, 'stored'));
  const args = [process.argv[1], checkout, scratch, suffix, 'writer'];
  if (spawnSync(process.execPath, args, { stdio: 'inherit' }).signal !== 'SIGKILL')
    throw new Error('The writer failed.');
  writeFileSync(join(folder, `refusals-${suffix}.br`), packDirectory(join(scratch, 'stored')));
  rmSync(scratch, { recursive: true });
}

if (role === undefined) store();
else await write();
