/**
 * Each transition between the states of a data directory, with a power cut before each of its disk changes in turn. The
 * node must then start with the same command line and complete the transition.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../../src/backup/force-new-cluster.ts';
import { restore } from '../../../../src/backup/restore.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { directoryState } from '../../../../src/storage/datadir/directory-state.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host, Killed } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { ROOT, type SimFile } from '../system/disk.ts';

const BACKUP = `${ROOT}/backup`;
/** A power cut is tested at every `STRIDE`th change of the disk. */
const STRIDE = effort(13, 3);
/** No transition has more disk changes, apart from the writes of clients. */
const CHANGES_MAX = 48;

const test = suite('sim directory states');

function stateOf({ disk }: Host): string {
  const file = disk.find(`${DIRECTORY}/node.json`) as SimFile | undefined;
  if (file === undefined) return disk.find(`${DIRECTORY}/restored.json`) === undefined ? 'empty' : 'restored';
  const bytes = Buffer.alloc(file.contents.size);
  file.read(bytes, 0);
  return directoryState(JSON.parse(bytes.toString()));
}

/** `run` returns the host in its new state. The seed is the number of the disk change at which the power fails. */
function transition(
  from: string,
  to: string,
  how: string,
  run: (operator: Operator, cutAt: number) => Promise<Host>,
): void {
  test(`from ${from} to ${to} ${how}`, async () => {
    const cuts = Array.from({ length: Math.ceil(CHANGES_MAX / STRIDE) }, (_, index) => 2 + index * STRIDE);
    let next = 0;
    const results = await expectToPass(
      cuts,
      async (operator) => {
        const host = await run(operator, cuts[next++]);
        assert.is(stateOf(host), to);
      },
      { shards: 1 },
    );
    assert.ok(results.some(({ trace }) => trace.some((line) => line.includes('the power fails'))));
  });
}

/**
 * Starts the host with a power cut at its `cutAt`th disk change, kills it if it is still running, and starts it again.
 */
async function startWithCut(operator: Operator, host: Host, cutAt: number): Promise<void> {
  host.start();
  host.cutPowerAt(cutAt);
  await operator.around.world.sleep(300);
  host.kill(true);
  host.start();
}

async function restoredHosts(operator: Operator, ids: readonly number[]): Promise<Host[]> {
  const [source] = await operator.bootstrap([9]);
  const kept = operator.around.history.floors;
  await source.execute(() => (source.node as Node).backup(BACKUP));
  source.kill();
  await operator.around.world.sleep(1);
  const hosts = ids.map((id) => operator.newHost({ members: [] }, id));
  for (const host of hosts) {
    host.disk.put(BACKUP, source.disk.get(BACKUP));
    await host.tool(() => restore(BACKUP, DIRECTORY));
    assert.is(stateOf(host), 'restored');
  }
  operator.around.history.beginEra(kept);
  operator.found(hosts, false);
  return hosts;
}

transition('empty', 'member', 'by a bootstrap', async (operator, cutAt) => {
  const hosts = [1, 2].map((id) => operator.newHost({ members: [] }, id));
  operator.found(hosts, true);
  hosts[1].start();
  await startWithCut(operator, hosts[0], cutAt);
  await operator.expectService(hosts[0]);
  return hosts[0];
});

transition('empty', 'waiting', 'by a join, in a later epoch', async (operator, cutAt) => {
  const [first] = await operator.bootstrap([1]);
  await operator.change(first, { voters: [first], standbys: [await operator.offer(2)] });
  const host = operator.newHost({ members: [1, 2], join: true }, 3);
  await startWithCut(operator, host, cutAt);
  await operator.until('node 3 answers probes', () => operator.network.listeners.has(7003));
  return host;
});

transition('waiting', 'member', 'when it is added', async (operator, cutAt) => {
  const [first] = await operator.bootstrap([1]);
  const host = await operator.offer(2);
  await operator.until('node 2 answers probes', () => operator.network.listeners.has(7002));
  host.cutPowerAt(cutAt);
  const restart = operator.around.world.sleep(700).then(() => {
    host.kill(true);
    host.start();
  });
  await Promise.all([operator.change(first, { voters: [first, host], standbys: [] }), restart]);
  await operator.expectService(host);
  return host;
});

transition('member', 'removed', 'when it is removed', async (operator, cutAt) => {
  const [first, second, host] = await operator.bootstrap([1, 2, 3]);
  host.cutPowerAt(cutAt);
  await operator.change(first, { voters: [first, second], standbys: [] });
  await operator.idle(100);
  host.kill(true);
  host.start();
  await operator.until('node 3 knows that it was removed', () => host.node?.status().removed?.includes(3) === true);
  await operator.stop([host]);
  host.start();
  await operator.until('node 3 is open', () => host.node !== undefined);
  return host;
});

transition('empty', 'member', 'by a rejoin', async (operator, cutAt) => {
  const [, , host] = await operator.bootstrap([1, 2, 3]);
  host.kill();
  host.wipe();
  host.commandLine = { members: [1, 2, 3], lostReplicas: 'rejoin' };
  await startWithCut(operator, host, cutAt);
  await operator.ready();
  return host;
});

for (const [index, how] of ['as the node that provides the state', 'as a node that receives it'].entries()) {
  transition('restored', 'member', how, async (operator, cutAt) => {
    const hosts = await restoredHosts(operator, [1, 2]);
    hosts[1 - index].start();
    await startWithCut(operator, hosts[index], cutAt);
    await operator.expectService(hosts[index]);
    return hosts[index];
  });
}

transition('member', 'restored', 'by recover', async (operator, cutAt) => {
  const [host] = await operator.bootstrap([1, 2]);
  const kept = operator.around.history.floors;
  await operator.stop(operator.members);
  const recover = (): Promise<unknown> => forceNewCluster(DIRECTORY);
  await host.tool(recover, cutAt).catch(async (error: unknown) => {
    if (!(error instanceof Killed)) throw error;
    // The folder for the replaced data is named after the time, which passes while a real machine restarts.
    await operator.around.world.sleep(10);
    if (stateOf(host) !== 'restored') await host.tool(recover);
  });
  const recovered = host.copy();
  operator.around.history.beginEra(kept);
  operator.found([host], false);
  await operator.expectService(host);
  host.kill();
  host.putBack(recovered, true);
  return host;
});

test.run();
