/**
 * `stored-habits-main.js CHECKOUT FOLDER SUFFIX` writes the fixtures of stored-habits.test with the release that is built
 * in CHECKOUT. Each holds a backup, the directory of a killed cluster, and what that release has answered.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import { FORMS, type Form, habitsOf, keysOf, writeHabits } from '../../support/habits.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { packDirectory } from '../../support/stored-directory.ts';

const [checkout, folder, suffix, form] = process.argv.slice(2) as [string, string, string, Form?];
/** Long enough for the timers, messages and logged digests of a round, and too short for the snapshot of an idle shard. */
const SETTLE_MS = 400;

/** The first round is in the backup and the snapshots, and the second only in the log. */
async function write(form: Form): Promise<void> {
  const entry = pathToFileURL(resolve(checkout, 'dist/src/index.js')).href;
  const { openCluster, kv } = (await import(entry)) as typeof Synod;
  const stored = join(folder, 'stored');
  const machine = writeHabits(folder, entry, form);
  const shards = form === 'one-shard' ? 1 : 2;
  const cluster = await openCluster<UntypedMachine>({ directory: join(stored, 'data'), machine, replicas: 1, shards });
  const { refused, changed } = habitsOf(form);
  const [key] = keysOf(form);
  const rounds = [];
  for (const round of [1, 2]) {
    const replies: Record<string, unknown> = {};
    for (const type of [...refused, ...changed])
      replies[type] = await cluster.propose(key, { type }, { id: `${type} ${round}` }).catch(({ code }) => code);
    // The callers of that release also took braces in a routing key, any value, and any key of the store.
    await cluster.propose(form === 'partitioned' ? key : `x{${key}}`, { type: 'draw', at: new Date(0) });
    if (form !== 'plain') await kv(cluster).put(`{stray}${round}`, 'of the store');
    await delay(SETTLE_MS);
    rounds.push({ replies, states: await Promise.all(keysOf(form).map((one) => cluster.read(one, null))) });
    if (round === 1) await cluster.backup(join(stored, 'habits.synod'));
  }
  writeFileSync(join(stored, 'rounds.json'), JSON.stringify(rounds));
  process.kill(process.pid, 'SIGKILL');
}

function store(form: Form): void {
  const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
  mkdirSync(join(scratch, 'stored'));
  const args = [process.argv[1], checkout, scratch, suffix, form];
  if (spawnSync(process.execPath, args, { stdio: 'inherit' }).signal !== 'SIGKILL')
    throw new Error('The writer failed.');
  writeFileSync(join(folder, `habits-${form}-${suffix}.br`), packDirectory(join(scratch, 'stored')));
  rmSync(scratch, { recursive: true });
}

if (form === undefined) FORMS.forEach(store);
else await write(form);
