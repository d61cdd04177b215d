/**
 * `stored-messages-main.js CHECKOUT FOLDER SUFFIX` writes the fixtures of stored-messages.test with the release that is
 * built in CHECKOUT: a cluster with delivered, failed and pending messages after a clean close and after `kill -9`, and
 * the log of a burst of timers that filled the backlog.
 */
import { deepEqual } from 'node:assert';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { BURST, PAYEES, SMALL_LIMIT, writePayments } from './stored-messages.ts';

const [checkout, folder, suffix, form] = process.argv.slice(2);

type Payments = Synod.Opened<Synod.Cluster, UntypedMachine>;

async function leavePending(cluster: Payments): Promise<void> {
  const pay = (to: string, amount: number, memo = 0) =>
    cluster.propose('ann', { type: 'pay', to, amount, memo }, { id: `${to}${amount}` });
  const count = (field: 'pending' | 'failed'): number =>
    cluster.status().shards.reduce((sum, { replicas }) => sum + (replicas[0].messages?.[field] ?? 0), 0);
  for (const to of [...PAYEES, 'closed']) await pay(to, 1);
  await until(() => count('failed') === 1 && count('pending') === 0);
  for (const to of PAYEES) {
    await pay(to, 2, SMALL_LIMIT);
    await pay(to, 3);
  }
  for (const to of PAYEES)
    await cluster.propose('ann', { type: 'plan', count: 1, afterMs: 3000, payment: { to, amount: 4 } });
  for (const to of PAYEES) deepEqual(await cluster.read(to, 'received'), ['ann1']);
  deepEqual(await cluster.read('ann', 'paid'), 25, 'the timers are pending');
}

async function fillBacklog(cluster: Payments): Promise<void> {
  for (let group = 0; group < BURST / 50; group++) {
    const payment = { to: `payee-${group}-`, amount: 1, memo: 60_000 };
    await cluster.propose('ann', { type: 'plan', count: 50, afterMs: 0, payment });
  }
  // Timers fire at the start of a batch.
  for (let batch = 0; batch < 20; batch++) await cluster.propose('ann', { type: 'plan', count: 0 });
  console.log(`${await cluster.read('ann', 'paid')} of ${BURST} timers had their effect`);
}

async function write(): Promise<void> {
  const entry = pathToFileURL(resolve(checkout, 'dist/src/index.js')).href;
  const { openCluster } = (await import(entry)) as typeof Synod;
  const cluster = await openCluster<UntypedMachine>({
    machine: writePayments(folder, entry),
    directory: join(folder, 'data'),
    ...{ shards: 2, replicas: 1, payloadBytesMax: SMALL_LIMIT, timeoutMs: 120_000, spinUs: 0 },
  });
  await (form === 'burst' ? fillBacklog : leavePending)(cluster);
  if (form !== 'closed') process.kill(process.pid, 'SIGKILL');
  await cluster.close();
}

function writeAll(): void {
  for (const form of ['closed', 'killed', 'burst']) {
    const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
    const args = [process.argv[1], checkout, scratch, suffix, form];
    const { status, signal } = spawnSync(process.execPath, args, { stdio: 'inherit' });
    if (form === 'closed' ? status !== 0 : signal !== 'SIGKILL') throw new Error(`The writer of ${form} failed.`);
    writeFileSync(join(folder, `messages-${form}-${suffix}.br`), packDirectory(join(scratch, 'data')));
    rmSync(scratch, { recursive: true });
  }
}

if (form === undefined) writeAll();
else await write();
