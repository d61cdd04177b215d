/**
 * A story is what one seed does: a cluster, the features that its clients use, and a series of episodes.
 *
 *   seed ─▶ first members ─▶ backup ─▶ episode ─▶ audit ─▶ episode ─▶ audit … ─▶ final checks
 *                                      ════════ workloads and disturbances ════════
 *
 * Each part draws from its own generator, so leaving one part out changes the others little.
 */
import type { Prng } from '../../../src/base/prng.ts';
import { BACKUP_EPISODES, takeBackup } from './backups.ts';
import { Clients } from './clients.ts';
import { Coverage } from './coverage.ts';
import { completeDeployment, DEPLOYMENT_EPISODES } from './deployments.ts';
import { EPISODES } from './episodes.ts';
import type { Host } from './host.ts';
import { MACHINE_KINDS, type Release, releaseOf, urlOf } from './ledger.ts';
import type { Operator } from './operator.ts';
import { ROLLBACK_EPISODES } from './rollbacks.ts';
import type { Stage, StoryEpisode } from './stage.ts';
import { Workloads } from './workloads.ts';

export const EPISODES_PER_SEED = 3;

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
  ...{ 'remote client': 0.3, locks: 0.25, queues: 0.2, leases: 0.15, 'mass expiry': 0.15, 'large values': 0.15 },
  ...{ 'stale reads': 0.25, snapshots: 0.4, 'worker crashes': 0.15, 'leader transfers': 0.2, 'connection resets': 0.2 },
  ...{ timers: 0.5, 'rejoin setting': 0.2 },
};

/** The numbers of voters and standbys at the start. */
const SHAPES = [
  [1, 0],
  [1, 0],
  [1, 1],
  [1, 2],
  [2, 0],
  [3, 0],
  [3, 0],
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
};

const MACHINES = MACHINE_KINDS.map((kind) => `${kind} machine`);

/** Everything whose overlaps are counted. */
export const FEATURES: readonly string[] = [
  ...[
    'store',
    'machine calls',
    ...Object.keys(SHARES).filter((name) => name !== 'rejoin setting'),
    ...MACHINES,
    'standby',
    'mixed versions',
    'slow link',
  ],
  ...Object.keys(STORY_EPISODES),
];

/** Each line lists a feature, and those that it cannot overlap. */
const IMPOSSIBLE: readonly (readonly string[])[] = [
  // Only a rollback has a slow link, and only store-backed and plain-state machines are added.
  ['slow link', ...Object.keys(STORY_EPISODES).filter((name) => name !== 'rollbacks')],
  ['added machine', 'machine calls', 'timers', ...MACHINES],
  ['raw machine', 'timers'],
  ['mixed versions', 'resharding', 'failing migration'],
];

/** False if two features cannot be in use at the same time. Episodes follow each other, and a cluster has one machine. */
export function canOverlap(one: string, other: string): boolean {
  if (one === other) return true;
  if (one in STORY_EPISODES && other in STORY_EPISODES) return false;
  if (MACHINES.includes(one) && MACHINES.includes(other)) return false;
  return !IMPOSSIBLE.some(
    ([first, ...rest]) => (first === one && rest.includes(other)) || (first === other && rest.includes(one)),
  );
}

export interface StoryOptions {
  episodes?: number;
  /** The parts to leave out: features, episodes by name or by number, `machine` and `standbys`. */
  without?: readonly string[];
  /** The episodes to draw from, whenever one of them is possible. */
  only?: readonly string[] | undefined;
}

export function createStage(operator: Operator, coverage: Coverage, features: ReadonlySet<string>, prng: Prng): Stage {
  const clients = new Clients(operator, coverage, features);
  const workloads = new Workloads(clients, prng);
  return { operator, clients, workloads, coverage, backups: [], endMixedVersions: undefined };
}

export class Story {
  readonly coverage = new Coverage();
  /** The story so far, in plain words. */
  readonly summary: string[] = [];
  /** The parts that were used, and that `without` can name. */
  readonly parts: string[] = [];
  readonly #prng: Prng;
  readonly #episodes: number;
  readonly #without: readonly string[];
  readonly #only: readonly string[];

  constructor(prng: Prng, { episodes = EPISODES_PER_SEED, without = [], only = [] }: StoryOptions) {
    this.#only = only;
    this.#prng = prng;
    this.#episodes = episodes;
    this.#without = without;
  }

  #uses(part: string): boolean {
    return !this.#without.includes(part) && this.parts.push(part) > 0;
  }

  /** `onRepaired` is called whenever all members must have one history. */
  async play(operator: Operator, onRepaired = (): void => {}): Promise<void> {
    const stage = await this.#begin(operator);
    for (let number = 1; number <= this.#episodes; number++) {
      if (!this.#uses(`${number}`)) continue;
      operator.prng = this.#prng.fork(`episode ${number}`);
      await this.#playEpisode(stage, number);
      onRepaired();
    }
    await completeDeployment(stage);
    await Promise.all(operator.members.map((host) => operator.expectService(host)));
    await stage.workloads.audit(operator.members);
    await stage.workloads.finish(operator.members[0]);
  }

  async #begin(operator: Operator): Promise<Stage> {
    const { around } = operator;
    const prng = this.#prng.fork('cluster');
    const drawn = Object.keys(SHARES).filter((name) => prng.chance(SHARES[name]) && this.#uses(name));
    const features = new Set(['store', 'machine calls', ...drawn]);
    const [voters, standbys] = prng.pick(SHAPES);
    const kind = prng.pick<Release['kind'] | undefined>([undefined, undefined, 'store', ...MACHINE_KINDS]);
    const isStoreLate = prng.chance(0.4);
    if (kind !== undefined && this.#uses('machine')) {
      operator.machine = urlOf({ kind, version: 1, defect: 'none' });
      operator.hasMachine = true;
    }
    const stage = createStage(operator, this.coverage, features, this.#prng.fork('workloads'));
    const { workloads } = stage;
    around.hasEndpoints = features.has('remote client');
    if (operator.hasMachine && isStoreLate)
      around.callInstead = (host, key, isWrite) => workloads.ledger.call(host, key, isWrite);
    const standbyCount = standbys > 0 && this.#uses('standbys') ? standbys : 0;
    this.summary.push(
      `A cluster with ${voters} voters, ${standbyCount} standbys and ${around.settings.shards} shards runs ${operator.hasMachine ? `a ${kind} machine` : 'the store alone'}.`,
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
    return stage;
  }

  /** Draws from all episodes until one fits, so that the choice changes little if another one becomes possible. */
  #drawEpisode(stage: Stage): string {
    const names = Object.keys(STORY_EPISODES);
    const possible = names.filter((name) => STORY_EPISODES[name].isPossible(stage) && !this.#without.includes(name));
    const wanted = possible.filter((name) => this.#only.includes(name));
    const fitting = [wanted, possible].find(({ length }) => length > 0) ?? ['restart'];
    const weighted = names.flatMap((name) => new Array<string>(STORY_EPISODES[name].weight).fill(name));
    for (;;) {
      const name = stage.operator.prng.pick(weighted);
      if (fitting.includes(name)) return name;
    }
  }

  async #playEpisode(stage: Stage, number: number): Promise<void> {
    const { operator } = stage;
    const { prng } = operator;
    const name = this.#drawEpisode(stage);
    const wasMixed = stage.endMixedVersions !== undefined;
    const { voters, standbys, hasMachine, machine } = operator;
    this.summary.push(
      `Episode ${number}: ${name}, with ${voters.length} voters and ${standbys.length} standbys${wasMixed ? ', during a deployment' : ''}.`,
    );
    operator.count(name);
    const during = [
      name,
      ...(hasMachine ? [`${releaseOf(machine).kind} machine`] : []),
      ...(standbys.length > 0 ? ['standby'] : []),
    ];
    await this.coverage.during(during, async () => {
      await operator.idle(400);
      await STORY_EPISODES[name].run(stage);
      await operator.ready();
    });
    if (wasMixed || stage.endMixedVersions === undefined) await completeDeployment(stage);
    const host = prng.pick(operator.members);
    await operator.expectService(host);
    await stage.workloads.audit([host, ...operator.members.filter((other) => other !== host)]);
  }
}
