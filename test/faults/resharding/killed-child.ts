/** Reshards a directory, and kills itself before the nth call of a node:fs function on a path with a given ending. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { openCluster } from '../../../src/index.ts';

const [directory, shards, name, ending, nth] = process.argv.slice(2);
const calls = fs as unknown as Record<string, (...args: unknown[]) => unknown>;
const original = calls[name];
let count = 0;
calls[name] = (...args) => {
  if (String(args[0]).endsWith(ending) && ++count === Number(nth)) process.kill(process.pid, 'SIGKILL');
  return original(...args);
};
syncBuiltinESMExports();

await (await openCluster({ directory, shards: Number(shards), reshard: true, durability: 'fs' })).close();
