/**
 * The episode that gives one node code with other results under the same version. That node must stop, stay stopped
 * after a restart and be repairable as recovery.md says, while the others serve.
 */
import type { SynodError } from '../../../../src/base/errors.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { type Host, KEYS } from '../harness/host.ts';
import { releaseOf, urlOf } from '../harness/ledger.ts';
import type { Operator } from '../harness/operator.ts';
import type { Stage, StoryEpisode } from '../harness/stage.ts';

const DIVERGED = 'ERR_SYNOD_NONDETERMINISTIC';
/** Longer than the members need to compare their plain states after the last command. */
const COMPARISON_MS = 2500;

/** The hosts whose state may be wrong, and which the replica oracle therefore ignores. */
export const suspects = new WeakSet<Host>();

/** The members that a majority can contradict. */
const candidates = ({ voters, standbys }: Operator): Host[] => [...(voters.length >= 3 ? voters : []), ...standbys];

export const BAD_DEPLOYMENT_EPISODES: Readonly<Record<string, StoryEpisode>> = {
  'bad deployment': {
    weight: 4,
    isPossible: ({ operator, endMixedVersions }) =>
      operator.hasMachine && endMixedVersions === undefined && candidates(operator).length > 0,
    run: badDeployment,
  },
};

const errorsAt = ({ node }: Host): (string | undefined)[] => node?.status().shards.map(({ error }) => error) ?? [];

export const hasStopped = ({ node }: Host): boolean =>
  node?.status().shards.every(({ role, error }) => role === 'stopped' && /has diverged/.test(`${error}`)) === true;

/** Resolves with the code of the error with which `call` fails at the host's node, or with `answered`. */
export function codeOf(host: Host, call: (node: Node) => Promise<unknown>): Promise<string> {
  return host
    .execute(() => call(host.node as Node))
    .then(
      () => 'answered',
      ({ code }: SynodError) => code,
    );
}

/** Requires that `host` answers no read, gives no backup and is not ready. */
export async function expectRefusals({ around }: Operator, host: Host): Promise<void> {
  const calls: Record<string, (node: Node) => Promise<unknown>> = {
    'a stale read': (node) => kv(node).get(KEYS[0], { consistency: 'stale', timeout: 1000 }),
    'a linearizable read': (node) => kv(node).get(KEYS[0], { timeout: 1000 }),
    'a backup': (node) => node.backup(host.paths.backup),
    'ready()': (node) => node.ready(300),
  };
  for (const [name, call] of Object.entries(calls)) {
    const code = await codeOf(host, call);
    if (code === 'answered') around.world.fail(`node ${host.id} has diverged, but answers ${name}`);
  }
}

async function badDeployment(stage: Stage): Promise<void> {
  const { operator, workloads } = stage;
  const { prng, members, machine, around } = operator;
  const victim = prng.pick(candidates(operator));
  const others = members.filter((host) => host !== victim);
  const release = releaseOf(machine);
  const defect = release.kind === 'plain' && prng.chance(0.5) ? 'changed state' : 'changed rules';
  for (const host of members) host.isFaulty = true;
  suspects.add(victim);
  // Until the first comparison, the node gives wrong replies, which the workloads would report.
  await workloads.paused(async () => {
    around.trace(`deploy ${defect} at node ${victim.id}`);
    await operator.stop([victim]);
    victim.machine = urlOf({ ...release, defect });
    if (await open(operator, victim)) await diverge(stage, victim, others);
    else operator.count('changed code refused at its start');
  });
  if (victim.node !== undefined) await expectContainment(stage, victim, others);
  await repair(stage, victim);
  for (const host of others)
    if (host.node?.status().shards.some(({ role }) => role === 'stopped'))
      around.world.fail(`node ${host.id} has stopped, although it belongs to the majority`);
  for (const host of operator.members) await operator.expectService(host);
  for (const host of members) host.isFaulty = false;
}

/** Starts the host. Resolves with false if its code is refused because the log replays differently. */
async function open(operator: Operator, host: Host): Promise<boolean> {
  const isRefused = (): boolean => host.failure?.code === 'ERR_SYNOD_REPLAY_DIFFERS';
  host.start();
  await operator.until(`node ${host.id} opens`, () => {
    if (host.process === undefined && !isRefused()) host.start();
    return host.node !== undefined || isRefused();
  });
  return !isRefused();
}

/** Sends commands through the other nodes until the victim, perhaps as the leader, has stopped in every shard. */
async function diverge({ operator, workloads }: Stage, victim: Host, others: readonly Host[]): Promise<void> {
  const { prng } = operator;
  if (operator.voters.includes(victim) && prng.chance(0.5)) await makeLeader(operator, victim, others);
  await operator.until(`node ${victim.id} stops`, async () => {
    await Promise.all(KEYS.map((key) => workloads.ledger.call(prng.pick(others), key, true)));
    await operator.idle(600);
    return hasStopped(victim);
  });
  operator.count(`diverged ${operator.voters.includes(victim) ? 'voter' : 'standby'}`);
}

async function makeLeader(operator: Operator, victim: Host, others: readonly Host[]): Promise<void> {
  await operator.idle(1500);
  for (const host of others)
    await codeOf(host, async (node) => {
      for (const { shard, role } of node.status().shards)
        if (role === 'leader') node.transferLeadership(shard, victim.id);
    });
  await operator.around.world.sleep(300);
  if (victim.node?.status().shards.some(({ role }) => role === 'leader')) operator.count('changed code at a leader');
}

async function expectContainment(stage: Stage, victim: Host, others: readonly Host[]): Promise<void> {
  const { operator, clients, workloads } = stage;
  const { prng, around } = operator;
  await expectRefusals(operator, victim);
  if ((await codeOf(victim, (node) => kv(node).put(KEYS[0], 'never'))) !== DIVERGED)
    around.world.fail(`node ${victim.id} does not refuse a write with ${DIVERGED}`);
  for (const host of others) await operator.expectService(host);
  if (clients.features.has('remote client')) {
    clients.closeRemote();
    for (const key of KEYS)
      await operator.until('the remote client is served', () => workloads.ledger.call('remote', key, true));
  }
  if (prng.chance(0.4)) return;
  operator.count('restart after a divergence');
  const restarted = [victim, ...(prng.chance(0.3) ? [prng.pick(others)] : [])];
  await operator.stop(restarted);
  await operator.start(restarted.slice(1));
  if (!(await open(operator, victim))) around.world.fail(`node ${victim.id} cannot replay its own log`);
  // A peer's snapshot may replace the wrong state, after which the changed code diverges again.
  await workloads.paused(async () => {
    await operator.ready(others);
    await diverge(stage, victim, others);
  });
}

async function replace(operator: Operator, victim: Host): Promise<void> {
  const through = operator.prng.pick(operator.voters.filter((host) => host !== victim));
  const added = await operator.offer();
  const [voters, standbys] = [operator.voters, operator.standbys].map((hosts) =>
    hosts.map((host) => (host === victim ? added : host)),
  );
  await operator.change(through, { voters, standbys });
  await operator.stop([victim]);
  operator.removed = operator.removed.filter((host) => host !== victim);
}

/** Rolls the code back. If that does not repair the node, or at once, it gets an empty directory or is replaced. */
async function repair({ operator }: Stage, victim: Host): Promise<void> {
  await operator.stop([victim]);
  victim.machine = operator.machine;
  let isRepaired = operator.prng.chance(0.7) && (await open(operator, victim));
  if (isRepaired) {
    await operator.until(`node ${victim.id} serves or stops`, async () =>
      errorsAt(victim).some((error) => /has diverged/.test(`${error}`)) ? true : operator.serves(victim),
    );
    await operator.around.world.sleep(operator.allow(COMPARISON_MS));
    isRepaired = errorsAt(victim).every((error) => error === undefined);
  }
  const mayRejoin = operator.voters.length >= 3 && operator.prng.chance(0.7);
  operator.count(`divergence repaired by a ${isRepaired ? 'rollback' : mayRejoin ? 'rejoin' : 'replacement'}`);
  if (!isRepaired) await (mayRejoin ? operator.rejoin(victim) : replace(operator, victim));
  suspects.delete(victim);
  await operator.ready();
}
