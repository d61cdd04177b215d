/**
 * A random walk through the worst of the runbooks. In each phase a random subset of the members runs. Between two phases
 * directories are rolled back, and the operator reacts to what the nodes do, not to what was done to them. At last all
 * members start, and the operator repairs those that do not serve.
 *
 * The walk knows no particular fault. It only derives from the manual how much a phase may lose:
 *
 *   a voter's volume is rolled back            what was acknowledged after the volume's snapshot
 *   a majority is rolled back, or `accept`     what no running member holds
 *   anything else                              nothing
 */

import type { Host, Stop } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import type { Stage, StoryEpisode } from '../harness/stage.ts';
import { later, type Mark } from '../harness/timeline.ts';
import type { Tool } from '../harness/tools.ts';
import type { Entry } from '../system/disk.ts';
import { recoverFrom } from './backups.ts';

/** How long a phase waits for service: usually, and if a node may wait for absent members first. */
const BRIEF_MS = 1200;
const LONG_MS = 9000;
/** The rate of a slow link, in bytes per millisecond. */
const SLOW_RATE = 6;

export const ROLLBACK_EPISODES: Readonly<Record<string, StoryEpisode>> = {
  rollbacks: {
    weight: 10,
    isPossible: ({ operator }) => operator.members.length > 1,
    run: (stage) => new Walk(stage).run(),
  },
};

interface Saved {
  directory: Entry;
  /** The time of the copy, and the writes that it certainly holds. */
  taken: Mark;
  held: Mark;
}

class Walk {
  readonly #stage: Stage;
  readonly #operator: Operator;
  readonly #members: readonly Host[];
  readonly #majority: number;
  /** The writes that each directory certainly holds. */
  readonly #held = new Map<Host, Mark>();
  readonly #saved = new Map<Host, Saved>();
  readonly #rolledBack = new Set<Host>();
  readonly #accepted = new Set<Host>();
  /** The members that were down while an accepted node ran. No others may be excluded. */
  readonly #absent = new Set<Host>();

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#operator = stage.operator;
    this.#members = stage.operator.members;
    this.#majority = (stage.operator.voters.length >> 1) + 1;
  }

  async run(): Promise<void> {
    const operator = this.#operator;
    const { prng } = operator;
    await this.#serve(this.#members, LONG_MS);
    const how = prng.pick<Stop | undefined>(['close', 'close', 'close', 'kill', undefined]);
    if (how !== undefined) await Promise.all(this.#members.map((host) => host.stop(how)));
    for (const host of this.#members) this.#save(host);
    await this.#phase(this.#drawQuorum());
    if (prng.chance(0.8)) await this.#phase(this.#drawSubset());
    do {
      await this.#rollBack();
      if (prng.chance(operator.voters.length > 1 ? 0.85 : 0.4))
        await this.#phase(prng.chance(0.8) ? this.#mostOutdated() : this.#drawSubset());
    } while (prng.chance(0.15));
    await this.#repair();
  }

  #drawQuorum(): Host[] {
    const { voters, standbys, prng } = this.#operator;
    return [...this.#operator.shuffled(voters).slice(0, this.#majority), ...standbys.filter(() => prng.chance(0.3))];
  }

  /** Any members, but preferably one that runs with one that does not, so that data takes detours. */
  #drawSubset(): Host[] {
    const { prng, standbys } = this.#operator;
    const hosts = this.#operator.shuffled(this.#members);
    if (prng.chance(0.15)) return hosts.slice(prng.range(0, hosts.length));
    // No quorum accounts for what a standby holds.
    const rank = (host: Host): number => Number(standbys.includes(host) && host.process === undefined);
    if (prng.chance(0.6)) hosts.sort((a, b) => rank(b) - rank(a));
    return [true, false].flatMap((isUp) => hosts.find(({ process }) => (process !== undefined) === isUp) ?? []);
  }

  /** The quorum that knows least, perhaps with more members. */
  #mostOutdated(): Host[] {
    const { voters, prng } = this.#operator;
    const byAge = this.#operator.shuffled(voters).sort((a, b) => this.#heldBy([a]).time - this.#heldBy([b]).time);
    const quorum = byAge.slice(0, this.#majority);
    const share = prng.pick([0, 0, 0.7]);
    return this.#members.filter((host) => quorum.includes(host) || prng.chance(share));
  }

  #heldBy(hosts: readonly Host[]): Mark {
    return hosts.map((host) => this.#held.get(host) as Mark).reduce(later);
  }

  #save(host: Host): void {
    this.#saved.set(host, {
      directory: host.copy(),
      taken: this.#operator.timeline.mark(),
      held: this.#heldBy([host]),
    });
  }

  /** Rolls back one or more directories, preferably of voters that lose writes by it and are down. */
  async #rollBack(): Promise<void> {
    const operator = this.#operator;
    const { prng, voters } = operator;
    const isChanged = (host: Host): boolean => this.#heldBy([host]) !== this.#saved.get(host)?.held;
    const rank = (host: Host): number => (voters.includes(host) && isChanged(host) ? (host.process ? 1 : 2) : 0);
    const hosts = operator.shuffled(this.#members);
    if (prng.chance(0.8)) hosts.sort((a, b) => rank(b) - rank(a));
    const victims = hosts.slice(0, prng.pick([1, 1, 1, 1, 2, hosts.length]));
    await operator.stop(prng.chance(0.7) ? this.#members : victims);
    for (const host of victims) {
      const { directory, taken, held } = this.#saved.get(host) as Saved;
      const isVolume = prng.chance(0.35);
      host.putBack(directory, isVolume);
      this.#held.set(host, held);
      this.#rolledBack.add(host);
      if (isVolume && voters.includes(host)) this.#admit(taken, true);
    }
  }

  /** Only after a rollback that the nodes cannot detect in time may members find that their histories differ. */
  #admit(kept: Mark, isUndetected: boolean): void {
    this.#operator.timeline.open(kept);
    this.#operator.copies = [];
    if (isUndetected) for (const host of this.#members) host.isFaulty = true;
  }

  /** Makes exactly these members run. Rolled-back ones start last, as the runbook says. */
  async #runOnly(hosts: readonly Host[]): Promise<void> {
    const operator = this.#operator;
    operator.around.trace(`only nodes ${idsOf(hosts)} run`);
    const others = this.#members.filter((host) => !hosts.includes(host));
    await operator.stop(others);
    const isAccepted = hosts.some((host) => this.#accepted.has(host));
    if (isAccepted) for (const host of others) this.#absent.add(host);
    const lostVotes = operator.voters.filter((host) => this.#rolledBack.has(host)).length;
    if (isAccepted || lostVotes >= this.#majority) this.#admit(this.#heldBy(hosts), operator.voters.length <= 2);
    for (const isLate of [false, true])
      for (const host of hosts)
        if (host.process === undefined && this.#rolledBack.has(host) === isLate)
          host.start({ members: idsOf(this.#members) });
  }

  async #phase(hosts: readonly Host[]): Promise<void> {
    const { prng, voters } = this.#operator;
    await this.#runOnly(hosts);
    const waiting = hosts.filter((host) => this.#rolledBack.has(host) && voters.includes(host));
    const isQuorum = hosts.filter((host) => voters.includes(host)).length >= this.#majority;
    const patienceMs = isQuorum && (waiting.length === 0 || voters.length === 1) ? LONG_MS : BRIEF_MS;
    const serving = await this.#maybeSlowly(hosts, () => this.#serve(hosts, patienceMs));
    if (serving.length > 0 || !isQuorum || waiting.length === 0 || prng.chance(0.1)) return;
    await this.#accept(waiting, hosts);
    await this.#serve(hosts, LONG_MS);
  }

  /** Runs `action`, perhaps while the member that knows most sends slowly. */
  async #maybeSlowly<T>(hosts: readonly Host[], action: () => Promise<T>): Promise<T> {
    const { prng, network, around } = this.#operator;
    const slow = hosts.find((host) => this.#heldBy([host]) === this.#heldBy(hosts)) as Host;
    if (this.#rolledBack.size === 0 || prng.chance(0.4)) return action();
    around.trace(`node ${slow.id} sends slowly`);
    network.slow.set(slow.id, SLOW_RATE);
    return this.#stage.coverage.during('slow link', action).finally(() => network.slow.clear());
  }

  /** Runs `synod accept` on the waiting nodes, perhaps repeatedly, and starts them again with the other `hosts`. */
  async #accept(waiting: readonly Host[], hosts: readonly Host[]): Promise<void> {
    const operator = this.#operator;
    operator.count('accept after a rollback');
    await operator.stop(operator.prng.chance(0.5) ? waiting : hosts);
    const without = idsOf(this.#members.filter((host) => !hosts.includes(host)));
    const tool: Tool = { name: 'accept', ...(without.length > 0 && operator.prng.chance(0.6) && { without }) };
    for (let runs = operator.prng.range(1, 4); runs > 0; runs--)
      for (const host of waiting) await operator.runTool(host, tool);
    for (const host of waiting) this.#accepted.add(host);
    await this.#runOnly(hosts);
  }

  /** Calls the hosts until all that are not shut out serve, or `ms` have passed. Returns those that have served. */
  async #serve(hosts: readonly Host[], ms: number): Promise<Host[]> {
    const operator = this.#operator;
    const { timeline, around, prng } = operator;
    const serving = new Set<Host>();
    const allowedMs = operator.allow(ms);
    const endMs = around.world.now + allowedMs;
    // This wait may rightly take all its time, which after a slow link can exceed the limit for a hang.
    around.world.deadline = { wait: `nodes ${idsOf(hosts)} serve`, time: around.world.deadline.time + allowedMs };
    const mark = timeline.mark();
    const call = async (host: Host): Promise<void> => {
      while (around.world.now < endMs && !isShutOut(host) && !serving.has(host))
        if (await operator.serves(host)) serving.add(host);
        else await around.world.sleep(100);
    };
    await Promise.all(hosts.map(call));
    // A sole voter that has served from an old directory reports itself as excluded.
    const mayBeExcluded = (host: Host): boolean =>
      this.#absent.has(host) || (operator.voters.length === 1 && operator.voters[0] === host);
    for (const host of hosts)
      if (host.node?.status().isExcluded === true && !mayBeExcluded(host))
        around.world.fail(`node ${host.id} is excluded, although it was running and reachable`);
    if (serving.size === 0) return [];
    // What is written now distinguishes this phase from the others.
    await Promise.all([this.#stage.workloads.write([...serving][0], prng.chance(0.8)), operator.idle(300)]);
    const written = timeline.mark();
    for (const host of serving) this.#hold(host, mark);
    await Promise.all([...serving].map(async (host) => (await operator.serves(host)) && this.#hold(host, written)));
    return [...serving];
  }

  #hold(host: Host, mark: Mark): void {
    if (!this.#operator.timeline.isOpen) this.#held.set(host, mark);
  }

  /** Starts all members, requires that those that serve agree, and rebuilds the others from them. */
  async #repair(): Promise<void> {
    const operator = this.#operator;
    const { timeline, around } = operator;
    const members = this.#members;
    await this.#runOnly(members);
    let serving = await this.#maybeSlowly(members, () => this.#serve(members, LONG_MS));
    if (serving.length < members.length) {
      const backlogMs = Math.max(0, operator.network.drainedMs - around.world.now);
      serving = await this.#serve(members, LONG_MS + backlogMs);
    }
    if (this.#hasLostQuorum()) serving = [];
    const lacksVote = (host: Host): boolean => serving.length === 0 || host.node?.status().withoutVote?.length !== 0;
    const waiting = [...this.#rolledBack].filter((host) => !isShutOut(host) && lacksVote(host));
    // Beside a majority that serves, two rolled-back voters still wait for each other.
    if (waiting.length > (serving.length === 0 ? 0 : 1)) {
      await this.#accept(waiting, members);
      serving = await this.#serve(members, LONG_MS);
    }
    if (!timeline.isOpen) return;
    serving = this.#hasLostQuorum() ? [] : serving.filter((host) => !isShutOut(host));
    if (serving.length > 0) {
      await this.#stage.workloads.audit(serving);
      await this.#rebuild(serving);
    } else {
      // Without a member that has stopped or is excluded, the runbooks promise service.
      if (!members.some(isShutOut))
        around.world.fail('no progress: no member serves, and none says that it is shut out');
      operator.count('recover after a rollback');
      const survivor = members.find(({ node }) => node !== undefined && node.status().isExcluded !== true) as Host;
      await recoverFrom(operator, survivor, this.#heldBy([survivor]));
    }
    await operator.ready();
    for (const host of operator.members) await operator.expectService(host);
    for (const host of members) host.isFaulty = false;
    timeline.close();
  }

  /** True if too few votes are left beside an excluded voter, which may happen just after the others served. */
  #hasLostQuorum(): boolean {
    const { voters } = this.#operator;
    const voting = voters.filter((host) => !isShutOut(host) && !host.node?.status().withoutVote?.length);
    return voters.some(({ node }) => node?.status().isExcluded === true) && voting.length < this.#majority;
  }

  /** The members that do not serve rejoin. That needs three voters and an answer from each, so some are removed instead. */
  async #rebuild(serving: readonly Host[]): Promise<void> {
    const operator = this.#operator;
    const { voters, standbys } = operator;
    const broken = this.#members.filter((host) => !serving.includes(host));
    await operator.stop(broken);
    const isKept = (host: Host): boolean => !removed.includes(host);
    const isWaiting = serving.some(({ node }) => node?.status().withoutVote?.length !== 0);
    const surplus = broken.filter((host) => voters.includes(host)).slice(isWaiting ? 0 : 1);
    const removed = voters.length - surplus.length < 3 ? broken : surplus;
    if (removed.length > 0) {
      await operator.change(serving[0], { voters: voters.filter(isKept), standbys: standbys.filter(isKept) });
      operator.removed = operator.removed.filter(isKept);
    }
    for (const host of broken.filter(isKept)) await operator.rejoin(host);
  }
}

/** True if a node says that it will not serve with this directory. */
function isShutOut({ node, failure }: Host): boolean {
  const status = node?.status();
  return (
    failure !== undefined ||
    status?.isExcluded === true ||
    status?.shards.some(({ role }) => role === 'stopped') === true
  );
}
