/** A node builds and loads its new shards while it serves, and moves only the changes in the pause. */
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type Node, type NodeOptions, openNode } from '../../../src/index.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: building new shards early');
const FILLER = 'v'.repeat(1000);
const KEYS = Array.from({ length: 1500 }, (_, n) => `key-${n}`);

/** Damages the middle of each snapshot, which a worker that adopts its store does not read. */
function damageSnapshots(directory: string): void {
  for (const shard of [0, 1, 2]) {
    const folder = join(directory, 'snapshots', `group-${shard}`);
    const path = join(folder, readdirSync(folder)[0]);
    const file = readFileSync(path);
    file[250_000] ^= 1;
    writeFileSync(path, file);
  }
}

test('writes during the build reach both the stores that the new workers adopt and the files', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-early-'));
  const [directory, copy] = [join(root, 'node'), join(root, 'copy')];
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  const open = (options: NodeOptions) =>
    openNode({ id: 1, members, directory, workers: 1, timeoutMs: 60_000, ...options });
  const expected = new Map(KEYS.map((key) => [key, FILLER]));
  const check = async (node: Node, values: Map<string, string>): Promise<void> => {
    const found = await Promise.all(KEYS.map((key) => kv(node).get(key)));
    assert.equal(
      KEYS.filter((key, n) => found[n]?.value !== values.get(key)),
      [],
    );
  };
  const retired = (home: string): string => join(home, 'snapshots', 'retired.tmp');
  let atSwitch: Map<string, string> | undefined;
  const log = ({ step }: { step?: string }): void => {
    if (step !== 'done') return;
    cpSync(directory, copy, { recursive: true, filter: (path) => !basename(path).startsWith('lock') });
    if (loadNative('auto').binding !== undefined) damageSnapshots(directory);
    atSwitch = new Map(expected);
  };
  let node = await open({ shards: 2, bootstrap: true });
  try {
    await kv(node).putMany([...expected]);
    await node.close();
    node = await open({ shards: 3, reshard: 'rolling', logger: { debug: log, info: log, warn: log, error: log } });
    for (let n = 0; node.status().shards.length === 2; n++) {
      const key = KEYS[n % 100];
      await (n % 3 === 0 ? kv(node).delete(key) : kv(node).put(key, `${n}`));
      if (n % 3 === 0) expected.delete(key);
      else expected.set(key, `${n}`);
    }
    await until(() => node.status().reshard === undefined);
    await check(node, expected);
    await until(() => !existsSync(retired(directory)));
    await node.close();
    assert.ok(existsSync(retired(copy)), 'the old WAL is not freed in the pause');
    node = await open({ shards: 3, directory: copy });
    await until(() => !existsSync(retired(copy)));
    assert.ok(atSwitch);
    await check(node, atSwitch);
  } finally {
    await node.close();
    rmSync(root, { recursive: true, force: true });
  }
});

test('a message that is pending in an adopted store is delivered once', async () => {
  using modules = new MachineModules();
  // One message circles through eight keys, and each checks that it has missed no round.
  const machine =
    modules.define(`state: 'store', query: (state) => [state.get('rounds') ?? 0, state.get('wrong') ?? false],
    apply(state, hop, { send }) {
      const rounds = state.get('rounds') ?? 0;
      if (rounds !== hop >> 3) state.put('wrong', true);
      state.put('rounds', rounds + 1);
      send('key-' + ((hop + 1) % 8), hop + 1);
    }`);
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  const settings = { id: 1, members, directory: modules.data, machine, workers: 1, timeoutMs: 60_000 };
  {
    await using first = await openNode<UntypedMachine>({ ...settings, shards: 2, bootstrap: true });
    await first.propose('key-0', 0);
  }
  await using node = await openNode<UntypedMachine>({ ...settings, shards: 3, reshard: 'rolling' });
  const read = async (key: string) => (await node.read(key, null)) as [rounds: number, isWrong: boolean];
  await until(() => node.status().shards.length === 3);
  const [rounds] = await read('key-0');
  await until(async () => (await read('key-0'))[0] > rounds + 2);
  for (const key of KEYS.slice(0, 8)) assert.is((await read(key))[1], false);
});

test.run();
