/** The episodes that deploy a new version of the user machine, or add it to kv data. */
import type { Host } from '../harness/host.ts';
import { type Release, releaseOf, urlOf, VERSIONS } from '../harness/ledger.ts';
import type { Operator } from '../harness/operator.ts';
import type { Stage, StoryEpisode } from '../harness/stage.ts';

const canDeploy = ({ operator, endMixedVersions }: Stage): boolean =>
  endMixedVersions === undefined &&
  (!operator.hasMachine || releaseOf(operator.machine).version + 2 <= VERSIONS.length);

export const DEPLOYMENT_EPISODES: Readonly<Record<string, StoryEpisode>> = {
  'new version': { weight: 3, isPossible: (stage) => canDeploy(stage) && stage.operator.hasMachine, run: deploy },
  'added machine': { weight: 4, isPossible: (stage) => canDeploy(stage) && !stage.operator.hasMachine, run: deploy },
  'failing migration': {
    weight: 2,
    isPossible: (stage) => canDeploy(stage) && stage.operator.hasMachine,
    run: failingMigration,
  },
};

function describe({ kind, version, defect }: Release): string {
  return `version ${version} of the ${kind} machine${defect === 'none' ? '' : `, with a ${defect}`}`;
}

/** Restarts the hosts with `machine`, one at a time. */
async function restartWith(operator: Operator, hosts: readonly Host[], machine: string): Promise<void> {
  for (const host of hosts.filter((one) => one.machine !== machine)) {
    operator.around.trace(
      `deploy ${machine === 'kv' ? 'no machine' : describe(releaseOf(machine))} at node ${host.id}`,
    );
    await operator.stop([host]);
    host.machine = machine;
    await operator.start([host]);
    if (!host.isFaulty) await operator.ready([host]);
  }
}

/**
 * Gives some members the next release, which may skip a version. Unless that is rolled back, the others get it only
 * after the next episode.
 */
async function deploy(stage: Stage): Promise<void> {
  const { operator, coverage } = stage;
  const { prng, members, machine: previous } = operator;
  const { kind, version } = operator.hasMachine
    ? releaseOf(previous)
    : { kind: prng.pick(['store', 'plain'] as const), version: 0 };
  operator.machine = urlOf({ kind, version: version + prng.pick([1, 1, 2]), defect: 'none' });
  const early = operator
    .shuffled(members)
    .slice(0, Math.min(prng.range(1, members.length + 1), members.length - 1 || 1));
  await restartWith(operator, early, operator.machine);
  if (early.length === members.length) return;
  if (prng.chance(0.9)) {
    const ends = ['mixed versions', operator.hasMachine ? 'new version' : 'added machine'].map((name) =>
      coverage.begin(name),
    );
    stage.endMixedVersions = () => ends.map((end) => end());
  } else {
    operator.count('deployment rolled back');
    operator.machine = previous;
    await restartWith(operator, early, previous);
  }
}

/** Gives every member the newest release, and waits until it is active. */
export async function completeDeployment(stage: Stage): Promise<void> {
  const { operator } = stage;
  const { machine, members } = operator;
  await restartWith(operator, operator.shuffled(members), machine);
  stage.endMixedVersions?.();
  stage.endMixedVersions = undefined;
  if (machine === 'kv') return;
  for (const host of operator.removed) host.machine = machine;
  const { version } = releaseOf(machine);
  await operator.until(`version ${version} is active`, () =>
    members.every((host) => {
      if (host.process === undefined) host.start();
      const status = host.node?.status().machine;
      return status?.isInstalled === true && status.activeVersion === version;
    }),
  );
  if (!operator.hasMachine) stage.clients.closeRemote();
  operator.hasMachine = true;
}

/** The migration of a release throws. Its correction keeps the version number, or has the next one. */
async function failingMigration(stage: Stage): Promise<void> {
  const { operator } = stage;
  const { prng, members } = operator;
  const { kind, version } = releaseOf(operator.machine);
  for (const host of members) host.isFaulty = true;
  await restartWith(operator, members, urlOf({ kind, version: version + 1, defect: 'failing migration' }));
  await operator.around.world.sleep(1500);
  operator.machine = urlOf({ kind, version: version + prng.pick([1, 2]), defect: 'none' });
  await completeDeployment(stage);
  for (const host of members) await operator.expectService(host);
  for (const host of members) host.isFaulty = false;
}
