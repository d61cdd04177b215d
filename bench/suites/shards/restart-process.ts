/** One start of the case `restart`. It reports when every shard has answered, and then waits to be killed. */
import { existsSync, readFileSync } from 'node:fs';
import { keysOfShards } from '../../../src/api/routing.ts';
import { openCluster } from '../../../src/index.ts';
import { DEPOSIT, walletFor } from '../../loads/wallet.ts';

export interface RestartPlan {
  directory: string;
  shards: number;
  /** The number of commands in the log, which the first start writes. */
  commands: number;
  isFirst: boolean;
}

interface Wallets {
  propose(key: string, command: typeof DEPOSIT): Promise<unknown>;
  read(key: string, query: null): Promise<unknown>;
}

const CALLERS = 1000;

process.on('disconnect', () => process.exit());
const { directory, shards, commands, isFirst }: RestartPlan = JSON.parse(process.argv[2]);
const machine = walletFor(new URL('../../../', import.meta.url));
const options = { directory, shards, machine, snapshotLogBytes: 0, snapshotIntervalMs: 0, timeoutMs: 60_000 };
const wallets = (await openCluster(options)) as unknown as Wallets;
for (let from = 0; isFirst && from < commands; from += CALLERS)
  await Promise.all(Array.from({ length: CALLERS }, (_, n) => wallets.propose(`wallet-${from + n}`, DEPOSIT)));
await Promise.all(keysOfShards({ shards, byTag: false }).map((key) => wallets.propose(key, DEPOSIT)));
for (const key of ['wallet-0', `wallet-${commands - 1}`])
  if ((await wallets.read(key, null)) !== DEPOSIT.amount) throw new Error(`The balance of ${key} is wrong.`);
const io = existsSync('/proc/self/io') ? /^rchar: (\d+)/m.exec(readFileSync('/proc/self/io', 'utf8')) : null;
process.send?.({ readMiB: io && Number(io[1]) / 2 ** 20 });
