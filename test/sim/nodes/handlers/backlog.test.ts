/** Timers, fan-out and cycles with a full backlog (cascade.ts) on simulated nodes, through kills, backups and resharding. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { restore } from '../../../../src/backup/restore.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { queue } from '../../../../src/client/recipes/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import type { Opened } from '../../../../src/index.ts';
import { failedMessages } from '../../../../src/machine-calls/failed-messages.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import { startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import {
  CASCADE_KEYS,
  type cascade,
  drawStep,
  expectEveryEffect,
  type Failure,
  JOBS,
  jobsOf,
  type Step,
  sumOf,
} from './cascade.ts';

const test = suite('sim nodes: full backlogs');
const machine = new URL('../machines/cascade-machine.js', import.meta.url).href;
const options = { timeout: 10_000 };

const at = <Result>(host: Host, run: (node: Opened<Node, typeof cascade>) => Promise<Result>): Promise<Result> =>
  host.execute(() => run(host.node as never));

const pendingAt = ({ node }: Host): number =>
  sumOf((node as Node).status().shards, ({ messages }) => messages?.pending ?? 0);

/** Proposes steps until some are refused, and resolves with the accepted ones. */
async function overload({ prng }: Operator, host: Host): Promise<Step[]> {
  const accepted: Step[] = [];
  const propose = (step: Step) =>
    at(host, (node) => node.propose(prng.pick(CASCADE_KEYS), step, options)).then(
      () => accepted.push(step),
      (error: SynodError) => assert.is(error.code, 'ERR_SYNOD_FULL'),
    );
  await propose({ fans: [4, 4], timers: 12 });
  while (!(await Promise.all(seedsFrom(1, 8).map(() => propose(drawStep(prng))))).includes(undefined));
  return accepted;
}

/** `disturb` runs while messages and timers wait, and resolves with the node that serves afterwards. */
function scripted(title: string, disturb: (operator: Operator, hosts: Host[]) => Promise<Host>): void {
  const play = async (operator: Operator): Promise<void> => {
    operator.network.latencyMs = 15;
    const hosts = await startVoters(operator, 3);
    const steps = await overload(operator, hosts[0]);
    await operator.until('the backlogs are full', () => pendingAt(hosts[0]) > 60);
    const host = await disturb(operator, hosts);
    const countJobs = async () => (await at(host, (node) => queue(node, JOBS, options).status())).waiting;
    for (let jobs = await countJobs(); jobs < sumOf(steps, jobsOf); jobs = await countJobs())
      await operator.until('more jobs arrive', async () => (await countJobs()) > jobs);
    await operator.until('nothing is pending', () => pendingAt(host) === 0);
    const failures: Failure[] = [];
    const tallies = await at(host, async (node) => {
      for await (const failure of failedMessages<Step>(node).list()) failures.push(failure);
      return Promise.all(CASCADE_KEYS.map((key) => node.read(key, null, options)));
    });
    assert.equal(failures, []);
    expectEveryEffect(steps, tallies, failures, await countJobs());
  };
  test(title, async () => void (await expectToPass(seedsFrom(1, effort(1, 2)), play, { shards: 2, machine })));
}

scripted('U10: every effect arrives through power cuts and resharding', async (operator, hosts) => {
  hosts[1].kill(true);
  hosts[1].start();
  // The backlogs can drain before the node is ready, because its peers may need seconds to replace its old links.
  await operator.until('the node opens', () => hosts[1].node !== undefined);
  assert.ok(pendingAt(hosts[0]) > 0);
  for (const host of hosts) host.kill(true);
  for (const host of hosts) host.start({ members: idsOf(hosts), shards: 3, reshard: true });
  await operator.until('all are resharded', () => hosts.every(({ node }) => node?.status().shards.length === 3));
  await operator.ready();
  return hosts[0];
});

for (const shards of [2, 1])
  scripted(`U10: every effect arrives after a backup is restored with shards: ${shards}`, async (operator, hosts) => {
    assert.ok(await hosts[0].backUp());
    assert.ok(pendingAt(hosts[0]) > 0);
    for (const member of hosts) member.kill();
    const host = Object.assign(operator.newHost({ members: [] }), { hasClient: false, backup: hosts[0].backup });
    await host.tool(() => restore(host.paths.backup, DIRECTORY, { shards }));
    operator.around.settings.shards = shards;
    operator.found([host], false);
    host.start();
    await operator.ready();
    return host;
  });

test.run();
