/** Restarts at nodes whose parts share one thread. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { NodeThread } from '../../../src/cli/commands/node-thread.ts';
import { openClient } from '../../../src/client/index.ts';
import { validateNodeOptions } from '../../../src/config/index.ts';
import { servesOnWorker } from '../../../src/coordinator/workers/thread-sharing.ts';
import { kv, type NodeOptions, type openNode } from '../../../src/index.ts';
import { linuxPart, loadNative } from '../../../src/platform/addon/binding.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const timeout = 60_000;

const test = suite('nodes with one thread');

test('a restarted worker keeps the links of its node, and its state', async () => {
  await using local = await openLocalNodes({ shards: 2, workers: 1 });
  const [node] = local.nodes;
  await kv(node).put('key', 'kept', { timeout });
  await until(() => node.links.every(({ state }) => state === 'up'));
  const warnings: string[] = [];
  node.on('warning', (text) => warnings.push(text));
  node.terminateWorker(0);
  await until(() => node.status().workers.every(({ restarts, isUp }) => restarts === 1 && isUp));
  assert.is((await kv(node).get('key', { timeout }))?.value, 'kept');
  assert.not.match(warnings.join(), /transport worker exited/);
});

test('a restarted worker loads a machine again, whose module has kept the clock and the random numbers', async () => {
  using modules = new MachineModules();
  const machine = modules.define(
    `init: () => ({ drawn: [] }), apply: ({ drawn }) => drawn.push([now(), random()]), query: ({ drawn }) => drawn`,
    'const [{ now }, { random }] = [Date, Math];',
  );
  await using local = await openLocalNodes({ machine, shards: 1, workers: 1 });
  const [other, , node] = local.nodes as unknown as Awaited<ReturnType<typeof openNode<UntypedMachine>>>[];
  await node.propose('key', {}, { timeout });
  const warnings: string[] = [];
  node.on('warning', (text) => warnings.push(text));
  for (const count of [1, 2]) {
    node.terminateWorker(0);
    await until(() => node.status().workers.every(({ restarts, isUp }) => restarts === count && isUp));
    assert.is(await node.propose('key', {}, { timeout }), 1 + count);
    assert.equal(await node.read('key', {}, { timeout }), await other.read('key', {}, { timeout }));
  }
  assert.not.match(warnings.join(), /transport worker exited/);
});

test("synod node replaces its node's thread, which locks the directory again and has lost nothing", async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-node-thread-'));
  const [peers, clients] = await freePorts(2);
  const options: NodeOptions = { id: 1, members: `1@127.0.0.1:${peers}`, directory, bootstrap: true, workers: 1 };
  const config = validateNodeOptions({ ...options, client: { listen: clients } });
  const others = [
    { machine: COUNTER_MACHINE },
    { workers: 2 },
    { shards: 1000 },
    { durability: 'fs' },
    { native: 'off' },
  ] as const;
  assert.is(servesOnWorker(config), linuxPart(loadNative(config.native).binding) !== undefined);
  assert.not.ok(others.some((other) => servesOnWorker(validateNodeOptions({ ...options, ...other }))));
  const errors: string[] = [];
  const ignore = (): void => {};
  const thread = new NodeThread(config, {
    debug: ignore,
    info: ignore,
    warn: ignore,
    error: (_, text) => errors.push(text),
  });
  try {
    await using client = openClient({ url: (await thread.open()).client as string, timeoutMs: timeout });
    await kv(client).put('key', 'kept');
    await thread.task.terminate();
    assert.is((await kv(client).get('key'))?.value, 'kept');
    await until(() => thread.task.isUp);
    assert.match(errors.join(), /thread exited, and is restarted/);
  } finally {
    await thread.close();
    const isLocked = existsSync(join(directory, 'lock'));
    rmSync(directory, { recursive: true, force: true });
    assert.not.ok(isLocked);
  }
});

test.run();
