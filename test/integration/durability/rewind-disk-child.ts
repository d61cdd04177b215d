/** Fills the disk of a node that has rewind files, and prints the outcome of each step that then needs their space. */
import { appendFileSync, mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { kv, openNode } from '../../../src/index.ts';
import { checkDiskSpace } from '../../../src/resharding/build/disk-space.ts';
import { addRewindFile, rewindBytes } from '../../../src/storage/rewind/files.ts';
import { freePorts } from '../../support/node-process.ts';

const MIB = 2 ** 20;
const [root, durability] = process.argv.slice(2) as [string, 'buffered' | 'fs'];
const volume = join(root, 'volume');
const directory = join(volume, 'data');
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const members = [`1@127.0.0.1:${(await freePorts(1))[0]}`];
const options = { id: 1, members, directory, durability, shards: 1, logger, timeoutMs: 60_000 };

/** Leaves `leftBytes` free, and 64 MiB in a rewind file. */
function fill(leftBytes = 0): void {
  const [ballast, old] = [join(volume, 'ballast'), join(volume, 'old')];
  rmSync(ballast, { force: true });
  writeFileSync(old, new Uint8Array(64 * MIB));
  appendFileSync(ballast, new Uint8Array(statfsSync(volume).bavail * statfsSync(volume).bsize - leftBytes));
  addRewindFile(directory, { kind: 'snapshot', clusterId: 1, log: 0, timeMs: 1, shard: 0, at: 1, version: 0 }, old);
}

const outcomes: Record<string, unknown> = {};
async function attempt(name: string, step: () => unknown): Promise<void> {
  try {
    await step();
    outcomes[name] = rewindBytes(directory) === 0 ? 'freed' : 'kept';
  } catch (error) {
    outcomes[name] = [(error as NodeJS.ErrnoException).code, rewindBytes(directory) / MIB];
  }
}

{
  await using node = await openNode({ ...options, bootstrap: true });
  await kv(node).put('key', 'value');
  mkdirSync(join(directory, 'snapshots', 'rewind'), { recursive: true });
  fill();
  await attempt('snapshot', () => node.backup(join(root, 'backup.synod')));
  fill();
  await attempt('write', async () => {
    for (let i = 0; i < 8; i++) await kv(node).put('key', 'x'.repeat(500_000));
  });
}
fill();
await attempt('start', async () => (await openNode(options)).close());
fill(20 * MIB);
await attempt('hopeless resharding', () => checkDiskSpace(directory, 90 * MIB, 2));
await attempt('resharding', () => checkDiskSpace(directory, 80 * MIB, 2));
console.log(JSON.stringify(outcomes));
