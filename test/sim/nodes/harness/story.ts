/**
 * A story is what one seed does: a cluster, the features that its clients use, and a series of episodes.
 *
 *   seed ─▶ first members ─▶ backup ─▶ episode ─▶ audit ─▶ episode ─▶ audit … ─▶ final checks
 *                                       overlap
 *                                      ════════ workloads and disturbances ════════
 *
 * Each part draws from its own generator, so leaving one part out changes the others little.
 */
import type { Prng } from '../../../../src/base/prng.ts';
import { BACKUP_EPISODES, restoreAll, takeBackup } from '../episodes/backups.ts';
import { BAD_DEPLOYMENT_EPISODES } from '../episodes/bad-deployment.ts';
import { completeDeployment, DEPLOYMENT_EPISODES } from '../episodes/deployments.ts';
import { EPISODES } from '../episodes/episodes.ts';
import { LOST_HOSTS, LOST_HOSTS_EPISODES, StoryArchive } from '../episodes/lost-hosts.ts';
import { OVERLAPS, OWN_FAULTS } from '../episodes/overlaps.ts';
import { RESHARD_EPISODES } from '../episodes/reshard-episode.ts';
import { ROLLBACK_EPISODES } from '../episodes/rollbacks.ts';
import { SPARE_EPISODES } from '../episodes/spares.ts';
import { PAUSED_SLOTS } from '../workloads/cost-workload.ts';
import { Workloads } from '../workloads/workloads.ts';
import { Clients } from './clients.ts';
import { drawColdDisks } from './cold-disks.ts';
import { Coverage } from './coverage.ts';
import type { Host } from './host.ts';
import { MACHINE_KINDS, type Release, releaseOf, urlOf } from './ledger.ts';
import type { Operator } from './operator.ts';
import type { Backup, Stage, StoryEpisode } from './stage.ts';

/** A story has one of these numbers of episodes. A half-done deployment adds one. */
const LENGTHS = [...new Array<number>(12).fill(1), 2, 2, 2, 2, 2, 3, 3, 5];
export const EPISODES_MAX = Math.max(...LENGTHS) + 1;
/** The share of the episodes that another one overlaps, and the time within which that begins. */
const OVERLAP_SHARE = 0.3;
const OVERLAP_MS = 1200;
/** Tenants work for this long before the first episode, so that it meets data, ids and timers in each partition. */
const TENANTS_LEAD_MS = 1500;

/** The features that a story may use, each with the share of the stories that do. */
const SHARES: Readonly<Record<string, number>> = {
  ...{
    batches: 0.5,
    transactions: 0.5,
    watches: 0.4,
    'request ids': 0.4,
    'unawaited calls': 0.4,
    'reused buffers': 0.3,
  },
  ...{ 'remote client': 0.3, locks: 0.25, queues: 0.2, leases: 0.15, 'mass expiry': 0.1, 'large values': 0.15 },
  ...{ 'stale reads': 0.25, snapshots: 0.4, 'worker crashes': 0.15, 'leader transfers': 0.2, 'connection resets': 0.2 },
  ...{ timers: 0.5, 'rejoin setting': 0.2 },
};

/** The share of the stories with several voters that turn `readGrants` on. Only those have leases. */
const GRANTS_SHARE = 0.5;

/** The share of the stories with two or three voters that force vote notices. Others get them only on slow links. */
const NOTICES_SHARE = 0.5;

/** The share of the stories in which the calls of the user machine take time. */
const COSTS_SHARE = 0.4;

/** The settings for `workers`. A node has at most one worker per shard. */
const WORKERS = [1, 2, 64] as const;

/** The numbers of voters and standbys at the start. */
const SHAPES = [
  [1, 0],
  [1, 0],
  [1, 0],
  [1, 0],
  [1, 1],
  [1, 2],
  [1, 2],
  [2, 0],
  [2, 0],
  [3, 0],
  [3, 0],
  [3, 0],
  [3, 1],
  [3, 1],
  [3, 1],
  [5, 0],
] as const;

export const STORY_EPISODES: Readonly<Record<string, StoryEpisode>> = {
  ...Object.fromEntries(
    Object.entries(EPISODES).map(([name, { weight, isPossible, run }]): [string, StoryEpisode] => [
      name,
      { weight, isPossible: ({ operator }) => isPossible(operator), run: ({ operator }) => run(operator) },
    ]),
  ),
  ...BACKUP_EPISODES,
  ...DEPLOYMENT_EPISODES,
  ...ROLLBACK_EPISODES,
  ...BAD_DEPLOYMENT_EPISODES,
  ...SPARE_EPISODES,
  ...RESHARD_EPISODES,
  ...LOST_HOSTS_EPISODES,
};

const MACHINES = MACHINE_KINDS.map((kind) => `${kind} machine`);

/** Everything whose overlaps are counted. */
export const FEATURES: readonly string[] = [
  ...[
    'store',
    'machine calls',
    'messages',
    ...Object.keys(SHARES).filter((name) => name !== 'rejoin setting'),
    ...MACHINES,
    'standby',
    'mixed versions',
    'slow link',
    PAUSED_SLOTS,
  ],
  // Only some stories have an archive, and each of those ends with the loss of its hosts.
  ...Object.keys(STORY_EPISODES).filter((name) => name !== LOST_HOSTS),
];

const EPISODE_NAMES = Object.keys(STORY_EPISODES);
/** These episodes can remain half done during the next one. */
const DEPLOYMENTS = ['new version', 'added machine'];

/** Each line lists a feature, and those that it cannot overlap in a story. */
const IMPOSSIBLE: readonly (readonly string[])[] = [
  // A cluster has one machine, which takes no calls until it is added.
  ...MACHINES.map((machine) => [machine, ...MACHINES]),
  ['added machine', 'machine calls', 'messages', 'timers', PAUSED_SLOTS, ...MACHINES],
  ['raw machine', 'timers'],
  ['messages', 'plain machine', 'raw machine'],
  // A deployment ends before the next one begins, and before resharding, which runs one version of the machine.
  ...[...DEPLOYMENTS, 'mixed versions'].map((name) => [
    name,
    'resharding',
    'resharding nodes',
    'rolling resharding',
    'failing migration',
    'bad deployment',
  ]),
  DEPLOYMENTS,
  // Only a rollback has a slow link.
  ['slow link', ...EPISODE_NAMES.filter((name) => name !== 'rollbacks' && !DEPLOYMENTS.includes(name))],
];

/** True if `other` can strike while the episode `main` runs. */
const canStrike = (other: string, main: string): boolean =>
  other in OVERLAPS && other !== main && !OWN_FAULTS.includes(main);

/** False if no story uses two features at the same time. The operator follows one runbook after the other. */
export function canOverlap(one: string, other: string): boolean {
  if (one === other) return true;
  const isListed = (first: string, second: string): boolean =>
    IMPOSSIBLE.some(([head, ...rest]) => head === first && rest.includes(second));
  if (isListed(one, other) || isListed(other, one)) return false;
  if (![one, other].every((name) => name in STORY_EPISODES && !DEPLOYMENTS.includes(name))) return true;
  return canStrike(one, other) || canStrike(other, one);
}

export interface StoryOptions {
  /** The number of shards at the start. */
  shards?: number | undefined;
  /** By default, the seed draws the number. */
  episodes?: number | undefined;
  /** The parts to leave out: features, episodes by name or by number, `overlaps`, `machine`, `standbys`, `workers`, `grants`, `notices`, `costs`, `cold`, `partitions` and `archive`. */
  without?: readonly string[];
  /** The episodes to draw from, whenever one of them is possible. */
  only?: readonly string[] | undefined;
  /** If true, the story begins with three voters, and forces vote notices. */
  notices?: boolean;
  /** If true, the story begins with a user machine, whose calls take time. */
  costs?: boolean;
  /** If true, most hosts keep a part of their records on a slow disk. */
  cold?: boolean;
  /** If true, the story's machine has partitions, and its tenants also use a remote client. */
  partitions?: boolean;
  /** If true, the cluster has an archive, and ends by losing all hosts. */
  archive?: boolean;
}

/** True if `StoryOptions.without` can name `part`. */
export const isPart = (part: string): boolean =>
  /^(\d+|overlaps|machine|messages|standbys|workers|grants|notices|costs|cold|partitions|archive)$/.test(part) ||
  Object.hasOwn(SHARES, part) ||
  Object.hasOwn(STORY_EPISODES, part);

export function createStage(operator: Operator, coverage: Coverage, features: ReadonlySet<string>, prng: Prng): Stage {
  const clients = new Clients(operator, coverage, features);
  const workloads = new Workloads(clients, prng);
  return { operator, clients, workloads, coverage, backups: [], overlapEdges: 0, endMixedVersions: undefined };
}

export class Story {
  readonly coverage = new Coverage();
  /** The story so far, in plain words. */
  readonly summary: string[] = [];
  /** The parts that were used, and that `without` can name. */
  readonly parts: string[] = [];
  /** Closes the remote client of a story that has ended early. */
  closeClients = (): void => {};
  readonly #prng: Prng;
  readonly #episodes: number;
  readonly #without: readonly string[];
  readonly #only: readonly string[];
  readonly #forcesNotices: boolean;
  readonly #forcesCosts: boolean;
  readonly #hasPartitions: boolean;
  readonly #isCold: boolean;
  readonly #hasArchive: boolean;

  constructor(prng: Prng, options: StoryOptions) {
    const { episodes = prng.fork('length').pick(LENGTHS), without = [], only = [], notices = false } = options;
    this.#forcesNotices = notices;
    this.#forcesCosts = options.costs === true;
    this.#hasPartitions = options.partitions === true;
    this.#hasArchive = options.archive === true;
    this.#isCold = options.cold === true;
    this.#only = only;
    this.#prng = prng;
    this.#episodes = episodes;
    this.#without = without;
  }

  #uses(part: string): boolean {
    return !this.#without.includes(part) && this.parts.push(part) > 0;
  }

  async play(operator: Operator): Promise<void> {
    const stage = await this.#begin(operator);
    for (let number = 1; number <= this.#episodes + Number(stage.endMixedVersions !== undefined); number++) {
      if (!this.#uses(`${number}`)) continue;
      operator.prng = this.#prng.fork(`episode ${number}`);
      await this.#playEpisode(stage, number, this.#drawEpisode(stage));
    }
    if (stage.endMixedVersions !== undefined) {
      await completeDeployment(stage);
      await this.#audit(stage);
    }
    if (stage.archive !== undefined && this.#uses(LOST_HOSTS)) {
      operator.prng = this.#prng.fork(LOST_HOSTS);
      await this.#playEpisode(stage, 'last', LOST_HOSTS);
    }
    await Promise.all(operator.members.map((host) => operator.expectService(host)));
    await stage.workloads.finish(operator.members[0]);
  }

  async #begin(operator: Operator): Promise<Stage> {
    const { around } = operator;
    const prng = this.#prng.fork('cluster');
    const drawn = Object.keys(SHARES).filter((name) => prng.chance(SHARES[name]) && this.#uses(name));
    const features = new Set(['store', 'machine calls', ...drawn, ...(this.#uses('messages') ? ['messages'] : [])]);
    const [voters, standbys] = prng.pick(SHAPES.filter(([count]) => count === 3 || !this.#forcesNotices));
    const drawnKind = prng.pick<Release['kind'] | undefined>([undefined, undefined, 'store', 'store', 'plain', 'raw']);
    const hasPartitions = this.#hasPartitions && !this.#without.includes('machine') && this.#uses('partitions');
    const kind = hasPartitions ? 'partitioned' : this.#forcesCosts ? (drawnKind ?? 'store') : drawnKind;
    if (hasPartitions) features.add('partitions');
    if (hasPartitions && !features.has('remote client') && this.#uses('remote client')) features.add('remote client');
    const isStoreLate = prng.chance(0.4);
    if (kind !== undefined && this.#uses('machine')) {
      operator.machine = urlOf({ kind, version: 1, defect: 'none' });
      operator.hasMachine = true;
    }
    const workers = this.#prng.fork('workers').pick(WORKERS);
    if (workers !== 1 && this.#uses('workers')) around.settings.workers = workers;
    if (voters > 1 && this.#prng.fork('grants').chance(GRANTS_SHARE) && this.#uses('grants'))
      around.settings.readGrants = true;
    if (around.settings.readGrants === true) features.add('grants');
    const mayHaveNotices = (voters === 2 || voters === 3) && this.#prng.fork('notices').chance(NOTICES_SHARE);
    around.world.forcesNotices = (mayHaveNotices || this.#forcesNotices) && this.#uses('notices');
    if (around.world.forcesNotices) features.add('notices');
    if ((this.#prng.fork('costs').chance(COSTS_SHARE) || this.#forcesCosts) && this.#uses('costs'))
      features.add('costs');
    if (this.#isCold && this.#uses('cold')) drawColdDisks(operator, this.#prng.fork('cold'));
    const stage = createStage(operator, this.coverage, features, this.#prng.fork('workloads'));
    const { workloads } = stage;
    this.#addArchive(stage);
    this.closeClients = () => stage.clients.closeRemote();
    if (prng.chance(0.85)) around.world.shortIntervalMs = 100;
    around.hasEndpoints = features.has('remote client');
    if (operator.hasMachine && isStoreLate)
      around.callInstead = (host, key, isWrite) => workloads.ledger.call(host, key, isWrite);
    const standbyCount = standbys > 0 && this.#uses('standbys') ? standbys : 0;
    this.summary.push(
      `A cluster with ${voters} voters, ${standbyCount} standbys and ${around.settings.shards} shards runs ${operator.hasMachine ? `a ${kind} machine` : 'the store alone'}.`,
      `Its setting for workers is ${around.settings.workers}.`,
      ...(around.callInstead === undefined ? [] : ['The store is unused until the first backup.']),
      `In the background: ${[...features].join(', ')}.`,
    );
    const founders = await operator.bootstrap(new Array<number>(voters).fill(0));
    operator.keepCopy(operator.prng.pick(founders));
    const added: Host[] = [];
    while (added.length < standbyCount) added.push(await operator.offer());
    if (added.length > 0) await operator.change(founders[0], { voters: founders, standbys: added });
    await operator.ready();
    await completeDeployment(stage);
    await takeBackup(stage);
    around.callInstead = undefined;
    workloads.start();
    if (hasPartitions) await around.world.sleep(TENANTS_LEAD_MS);
    return stage;
  }

  /** Real processes cannot reach the simulated volume. */
  #addArchive(stage: Stage): void {
    const { operator } = stage;
    if (!this.#hasArchive || operator.around.createHost !== undefined || !this.#uses('archive')) return;
    stage.archive = new StoryArchive(operator, this.#prng.fork('archive'));
    this.summary.push(`An archive keeps ${operator.around.settings.archiveMs} ms.`);
  }

  /** Draws from all episodes until one fits, so that the choice changes little if another one becomes possible. */
  #drawEpisode(stage: Stage): string {
    const possible = EPISODE_NAMES.filter(
      (name) => STORY_EPISODES[name].isPossible(stage) && !this.#without.includes(name),
    );
    const wanted = possible.filter((name) => this.#only.includes(name));
    const fitting = [wanted, possible].find(({ length }) => length > 0) ?? ['restart'];
    // Half-done deployments are too rare to meet every episode at the usual weights.
    const weightOf = (name: string): number => (stage.endMixedVersions === undefined ? STORY_EPISODES[name].weight : 1);
    const drawn = EPISODE_NAMES.filter((name) => name !== LOST_HOSTS || stage.archive !== undefined);
    const weighted = drawn.flatMap((name) => new Array<string>(weightOf(name)).fill(name));
    for (;;) {
      const name = stage.operator.prng.pick(weighted);
      if (fitting.includes(name)) return name;
    }
  }

  async #playEpisode(stage: Stage, number: number | 'last', name: string): Promise<void> {
    const { operator } = stage;
    const { prng } = operator;
    const wasMixed = stage.endMixedVersions !== undefined;
    const { voters, standbys, hasMachine, machine } = operator;
    this.summary.push(
      `Episode ${number}: ${name}, with ${voters.length} voters and ${standbys.length} standbys${wasMixed ? ', during a deployment' : ''}.`,
    );
    operator.count(name);
    operator.around.lastStepMs = operator.around.world.now;
    const during = [
      name,
      ...(hasMachine ? [`${releaseOf(machine).kind} machine`] : []),
      ...(standbys.length > 0 ? ['standby'] : []),
    ];
    const backup = await this.coverage.during(during, async () => {
      await operator.idle(400);
      const running = STORY_EPISODES[name].run(stage);
      const [, taken] = await Promise.all([running, this.#overlap(stage, name, running, prng.fork('overlap'))]);
      await operator.ready();
      operator.onRepaired();
      return taken;
    });
    if (wasMixed || stage.endMixedVersions === undefined) await completeDeployment(stage);
    await this.#audit(stage);
    if (backup === undefined) return;
    this.summary.push('That backup is restored.');
    await restoreAll(stage, backup);
    if (stage.endMixedVersions === undefined) await completeDeployment(stage);
    await this.#audit(stage);
  }

  /** Sometimes plays a second episode while `main` is `running`. Returns the backup that it took, if any. */
  async #overlap(stage: Stage, main: string, running: Promise<void>, prng: Prng): Promise<Backup | undefined> {
    const { operator } = stage;
    const { timeline, around } = operator;
    const name = prng.pick(['restart', 'outage', ...Object.keys(OVERLAPS)]);
    if (!prng.chance(OVERLAP_SHARE) || !canStrike(name, main) || this.#without.includes(name)) return undefined;
    if (!this.#uses('overlaps')) return undefined;
    const isDue = around.world.sleep(OVERLAP_MS * prng.float() ** 2).then(() => true);
    if (!(await Promise.race([isDue, running.then(() => false)]))) return undefined;
    const open = operator.members.filter(({ node }) => node !== undefined);
    if (open.length === 0) return undefined;
    const [host, began] = [prng.pick(open), timeline.now()];
    this.summary.push(`Meanwhile: ${name} of node ${host.id}.`);
    operator.count(`${name} during another episode`);
    stage.overlapEdges += 1;
    const backup = await this.coverage.during(name, () => OVERLAPS[name](stage, host, prng));
    stage.overlapEdges += 1;
    // No mark describes a backup that began before a loss and ended after it.
    return timeline.isIntactSince(began) ? backup : undefined;
  }

  async #audit(stage: Stage): Promise<void> {
    const { operator } = stage;
    const host = operator.prng.pick(operator.members);
    await operator.expectService(host);
    await stage.workloads.audit([host, ...operator.members.filter((other) => other !== host)]);
  }
}
