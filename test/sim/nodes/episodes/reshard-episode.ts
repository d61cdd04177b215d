/**
 * The episode in which the nodes change their shard count, or add a worker, through their settings. It declares no loss,
 * so the workloads require every write that was acknowledged before it, during it, or between two attempts.
 *
 *   a member falls behind ─▶ all stop ─▶ start with the request ─▶ a fault at some step ─▶ repair ─▶ all serve
 *                                                 ▲──────────── perhaps abandoned ◀──────────┘
 *
 * With `reshard: 'rolling'`, the nodes restart one at a time and keep their callers, and may first be rolled back.
 */
import { STALL_MS } from '../../../../src/resharding/pause.ts';
import { type CommandLine, DIRECTORY, type Host } from '../harness/host.ts';
import { idsOf, type Operator } from '../harness/operator.ts';
import type { StoryEpisode } from '../harness/stage.ts';
import type { Entry } from '../system/disk.ts';
import { THREAD_FAILURE } from '../system/threads.ts';
import { interrupt } from './episodes.ts';

/** The log line with which a node begins each step. */
export const STEPS = {
  recover: /: recovering the old shards/,
  read: /: reading the old shards/,
  write: /: writing the new shards/,
  prepare: /: agreeing on the switch/,
  switch: /: switching to the new shards/,
  done: /Resharding .*: done/,
} as const;
/** Only a rolling change has the step `ahead`. */
const ROLLING_STEPS = { ahead: /: getting ready while the old shards serve/, ...STEPS } as const;
export const OLD_COPY = /old copy from before the cluster was resharded/;

export type Step = keyof typeof ROLLING_STEPS;
export type Request = Pick<CommandLine, 'shards' | 'workers' | 'reshard' | 'maxPauseMs'>;

const FAULTS = ['kill', 'power cut', 'kill of all', 'power cut of all', 'absence', 'removed request'] as const;
/** The manual repairs these only if the other voters are a majority. */
const DISK_FAULTS = ['old copy', 'lost disk'] as const;
/** The node's other threads keep running, so it may still answer probes and vote. */
const HOLD_UPS = ['stuck application', 'stuck builder', 'slow node'] as const;
export type HoldUp = (typeof HOLD_UPS)[number];
type Fault = HoldUp | (typeof FAULTS)[number] | (typeof DISK_FAULTS)[number];

/** A step changes the disk at most about this often, and lasts at most about this long. */
const STEP_WRITES = 24;
const STEP_MS = 250;
const ABSENCE_MS = 2000;
const DELAYS_MAX = 8;
/** Each of a story's four worker crashes can fail a build, after which the node waits for 10, 20, 40 and 80 s. */
const DELAY_MS_MAX = 90_000;
/** Most episodes set this limit, because waiting for the default one takes long. */
const MAX_PAUSE_MS = 4000;
/** The time in which a node that gives up has opened its old shards again. */
const REOPEN_MS = 3000;
/** A slow node's application and builder run for a moment at this interval. */
const SLOW_MS = 120;
/** A fault is left out if its step has not begun after this time, because an earlier fault has ended the attempt. */
const STRIKE_MS = 6000;

export const RESHARD_EPISODES: Readonly<Record<string, StoryEpisode>> = {
  'resharding nodes': {
    weight: 3,
    isPossible: (stage) => stage.endMixedVersions === undefined,
    run: ({ operator }) => new Resharding(operator, true).play(),
  },
  'rolling resharding': {
    weight: 4,
    isPossible: (stage) => stage.endMixedVersions === undefined,
    run: ({ operator }) => new Resharding(operator, 'rolling').play(),
  },
};

/** Calls `action` once, while `host` logs the beginning of `step`. */
export function onStep(host: Host, step: Step, action: () => void): void {
  host.onLog = (text) => {
    if (!ROLLING_STEPS[step].test(text)) return;
    host.onLog = undefined;
    action();
  };
}

/** Holds up some threads of the host's present process for `ms`. It has no effect on a real process. */
export function holdUp({ around }: Operator, { id, process }: Host, how: HoldUp, ms: number): void {
  if (process === undefined) return;
  const end = around.world.now + ms;
  around.trace(`${how} for ${Math.round(ms)} ms: node ${id}`);
  process.blockedUntil = (thread, now) => {
    const isHit = thread.isBuilder ? how !== 'stuck application' : thread === process.main && how !== 'stuck builder';
    if (!isHit || now >= end - 1) return 0;
    if (how !== 'slow node') return end;
    return now % SLOW_MS < 3 ? 0 : now - (now % SLOW_MS) + SLOW_MS + 1;
  };
}

class Resharding {
  readonly #operator: Operator;
  readonly #from: number;
  readonly #request: Request;
  /** The one member whose disk may be damaged. */
  readonly #fragile: Host;
  /** Its directory at earlier moments of the episode. */
  readonly #copies: Entry[] = [];
  #isDamaged = false;

  constructor(operator: Operator, reshard: true | 'rolling') {
    const { prng, around, members } = operator;
    this.#operator = operator;
    this.#from = around.settings.shards as number;
    const hasOneWorker = around.settings.workers === 1 && operator.counts['resharding adds a worker'] === undefined;
    const addsWorker = this.#from > 1 && hasOneWorker && prng.chance(0.3);
    const shards = addsWorker ? this.#from : prng.pick([1, 2, 3].filter((count) => count !== this.#from));
    if (addsWorker) operator.count('resharding adds a worker');
    this.#request = { shards, reshard, ...(addsWorker && { workers: 2 }) };
    if (this.#isRolling && prng.chance(0.8)) this.#request.maxPauseMs = operator.allow(MAX_PAUSE_MS);
    this.#fragile = prng.pick(members);
  }

  async play(): Promise<void> {
    const operator = this.#operator;
    const { prng, around, members } = operator;
    if (!this.#isRolling) await this.#fallBehind();
    else if (prng.chance(0.3)) await this.#rollBack();
    operator.onResharding();
    operator.timeline.isResharded = true;
    this.#copies.push(this.#fragile.copy());
    if (this.#isRolling) await this.#roll(operator.shuffled(members), this.#request);
    else await this.#restartWith(members, this.#request);
    for (let faults = prng.pick([0, 1, 1, 1, 2, 3]); faults > 0 && !this.#isDone; faults--) await this.#strike();
    await this.#finish();
    around.settings.shards = this.#request.shards as number;
    operator.copies = [];
    // The request may stay in the settings, and then does nothing.
    for (const host of members) this.#set(host, prng.chance(0.5) ? { reshard: this.#request.reshard as true } : {});
    await operator.ready();
  }

  get #isRolling(): boolean {
    return this.#request.reshard === 'rolling';
  }

  /** Restarts each host once the previous one is ready and serves. It does not wait for the last. */
  async #roll(hosts: readonly Host[], request: Request): Promise<void> {
    const operator = this.#operator;
    for (const host of hosts) {
      await operator.ready();
      await operator.expectService(operator.prng.pick(operator.voters));
      await operator.stop([host]);
      this.#set(host, request);
      await operator.start([host]);
    }
  }

  /** Deploys the request to all members but one, and takes it back. */
  async #rollBack(): Promise<void> {
    const operator = this.#operator;
    const [spared, ...hosts] = operator.shuffled(operator.members);
    // The spared member may have kept an earlier request, with which a change of workers alone would suit it.
    await this.#roll([spared], { shards: this.#from });
    await this.#roll(hosts, this.#request);
    await this.#roll(hosts, { shards: this.#from });
    await operator.ready();
    const isCancelled = ({ node }: Host): boolean =>
      node?.status().reshard === undefined && node?.status().shards.length === this.#from;
    await operator.until('no member wants to reshard', () => operator.members.every(isCancelled));
    operator.count('rolling resharding cancelled');
  }

  /** A member that has opened a replaced directory as the others switched holds an old copy, and is emptied again. */
  async #finish(): Promise<void> {
    const operator = this.#operator;
    const fragile = this.#fragile;
    const mayBeUnaware = this.#isDamaged && (this.#isRolling || this.#request.shards === this.#from);
    const isFinished = async (): Promise<boolean> => {
      await this.#repair();
      if (!mayBeUnaware || !operator.members.every((host) => host === fragile || this.#hasSwitched(host)))
        return this.#isDone;
      const { links = [], reshard } = fragile.node?.status() ?? {};
      const isRefused = reshard?.isPaused !== true && links.some(({ reason }) => reason === 'wrongCluster');
      if (!isRefused) return this.#isDone && links.some(({ state }) => state === 'up');
      operator.count('old copy refused after resharding');
      await operator.stop([fragile]);
      this.#wipe(fragile);
      return false;
    };
    // The delays after failed attempts can add up to more than the operator's patience, so each starts a new wait.
    const isDelayed = (): boolean =>
      operator.members.some(({ id, node }) =>
        new RegExp(`node ${id} waits for (the delay|a problem[^;]*${THREAD_FAILURE})`).test(
          node?.status().reshard?.detail ?? '',
        ),
      );
    for (let [isDone, delays] = [false, 0]; !isDone; delays++) {
      await operator.until('all members are resharded', async () => {
        isDone = await isFinished();
        return isDone || (delays < DELAYS_MAX && isDelayed());
      });
      if (!isDone)
        await operator.until('the delay ends', async () => (await isFinished()) || !isDelayed(), DELAY_MS_MAX);
    }
  }

  get #isDone(): boolean {
    return this.#operator.members.every((host) => this.#hasSwitched(host));
  }

  #hasSwitched({ node }: Host): boolean {
    const { shards, workers: asked = this.#operator.around.settings.workers } = this.#request;
    const workers = Math.min(Number(asked), Number(shards));
    const status = node?.status();
    return status?.shards.length === shards && status?.workers.length === workers && status?.reshard?.isPaused !== true;
  }

  /** One member may miss the last writes. */
  async #fallBehind(): Promise<void> {
    const operator = this.#operator;
    const spare = operator.voters.length >= 3 ? operator.members : operator.standbys;
    if (spare.length === 0 || operator.prng.chance(0.4)) return;
    const behind = operator.prng.pick(spare);
    operator.count('resharding with a member behind');
    await operator.stop([behind]);
    await operator.expectService(operator.voters.find((host) => host !== behind) as Host);
  }

  #set(host: Host, request: Request): void {
    const { shards: _shards, workers: _workers, reshard: _reshard, maxPauseMs: _limit, ...rest } = host.commandLine;
    host.commandLine = { ...rest, ...request };
  }

  /** Restarts the hosts with other settings. They start together, or one by one while the rest keep serving. */
  async #restartWith(hosts: readonly Host[], request: Request): Promise<void> {
    const operator = this.#operator;
    const groups = operator.prng.chance(0.7) ? [hosts] : operator.shuffled(hosts).map((host) => [host]);
    for (const [at, group] of groups.entries()) {
      if (at > 0) await operator.idle(600);
      await operator.stop(group);
      for (const host of group) this.#set(host, request);
      await operator.start(group);
    }
  }

  async #strike(): Promise<void> {
    const operator = this.#operator;
    const { prng, members, around } = operator;
    const fault = prng.pick<Fault>([...FAULTS, ...HOLD_UPS, ...(operator.voters.length >= 3 ? DISK_FAULTS : [])]);
    const how = HOLD_UPS.find((one) => one === fault);
    const isDiskFault = fault === 'old copy' || fault === 'lost disk';
    const victim = isDiskFault ? this.#fragile : prng.pick(members);
    const step = prng.pick(Object.keys(this.#isRolling ? ROLLING_STEPS : STEPS) as Step[]);
    // The fault may follow the step of another member, so that it also meets a victim that is ahead or behind.
    const witness = prng.chance(0.7) ? victim : prng.pick(members);
    const isCut =
      how === undefined && fault !== 'absence' && fault !== 'kill' && fault !== 'kill of all' && prng.chance(0.6);
    const cutAt = isCut && witness === victim ? prng.range(1, STEP_WRITES) : Infinity;
    if (!(await this.#reach(witness, step, cutAt))) return;
    operator.count(`${fault} during resharding`);
    operator.count(`fault in resharding step ${step}`);
    if (how !== undefined) return this.#holdUp(victim, how);
    if (fault === 'absence') {
      const end = interrupt(operator, victim, prng.pick(['pause', 'isolate']));
      await operator.idle(ABSENCE_MS);
      return end();
    }
    for (const host of fault.endsWith('of all') ? members : [victim]) host.kill(!fault.startsWith('kill'));
    // After a lost disk, the member may not have created its directory again yet.
    if (this.#fragile.disk.find(DIRECTORY) !== undefined) this.#copies.push(this.#fragile.copy());
    if (prng.chance(0.4)) await around.world.sleep(ABSENCE_MS * prng.float());
    this.#isDamaged ||= isDiskFault;
    if (fault === 'old copy' && this.#copies.length > 0) victim.putBack(prng.pick(this.#copies), false);
    if (fault === 'lost disk') this.#wipe(victim);
    if (fault === 'removed request') await this.#removeRequest(victim);
  }

  /** Requires that no other member stays paused beyond its deadline, unless it has prepared. */
  async #holdUp(victim: Host, how: HoldUp): Promise<void> {
    const operator = this.#operator;
    const { world } = operator.around;
    const allowedMs = (this.#request.maxPauseMs ?? STALL_MS + REOPEN_MS) + operator.allow(REOPEN_MS);
    const ms = this.#isRolling && operator.prng.chance(0.5) ? allowedMs + 500 : ABSENCE_MS * operator.prng.float();
    holdUp(operator, victim, how, ms);
    const freeAt = new Map(operator.members.filter((host) => host !== victim).map((host) => [host, world.now]));
    for (const end = world.now + ms; world.now < end; await world.sleep(100))
      for (const [host, time] of freeAt) {
        const { isPaused = false, detail = '' } = host.node?.status().reshard ?? {};
        if (!isPaused || /the switch|outcome is unknown/.test(detail)) freeAt.set(host, world.now);
        else if (world.now > time + allowedMs) world.fail(`node ${host.id} is paused beyond its deadline: ${detail}`);
      }
  }

  /** Resolves with true during `step` of `host` or soon after, or once the power has failed at its `cutAt`th write. */
  async #reach(host: Host, step: Step, cutAt: number): Promise<boolean> {
    const { world } = this.#operator.around;
    const { prng } = this.#operator;
    // The first step begins with the start.
    if (step === 'recover' && host.node === undefined && !this.#isRolling) host.kill();
    let isReached = false;
    onStep(host, step, () => {
      isReached = true;
      if (cutAt !== Infinity) host.cutPowerAt(cutAt);
    });
    const end = world.now + this.#operator.allow(STRIKE_MS);
    for (let polls = 0; !isReached; await world.sleep(5)) {
      // Reading every member's status is expensive.
      if (polls++ % 10 !== 0) continue;
      if (world.now > end || (this.#isRolling ? this.#hasSwitched(host) : host.node !== undefined)) break;
      await this.#repair();
    }
    host.onLog = undefined;
    if (isReached && prng.chance(cutAt === Infinity ? 0.4 : 1)) await world.sleep(STEP_MS * prng.float() ** 2);
    return isReached;
  }

  /** The host starts with its old settings. Unless the change was committed, the old shards must take writes again. */
  async #removeRequest(host: Host): Promise<void> {
    const operator = this.#operator;
    this.#set(host, { shards: this.#from });
    host.start();
    await operator.until(`node ${host.id} opens or refuses`, async () => {
      if (host.failure !== undefined || host.node !== undefined) return true;
      await this.#repair(host);
      return false;
    });
    const isRepaired = !this.#isDamaged && this.#request.shards !== this.#from;
    if (host.node !== undefined && isRepaired) {
      operator.count('resharding abandoned');
      if (operator.prng.chance(0.5)) await this.#restartWith(operator.members, { shards: this.#from });
      await operator.until(`node ${host.id} serves the old shards`, async () => {
        await this.#repair();
        return operator.serves(host);
      });
    }
    const withdrawn = operator.members.filter(({ commandLine }) => commandLine.reshard === undefined);
    await this.#restartWith(withdrawn, this.#request);
  }

  #wipe(host: Host): void {
    host.wipe();
    // The peers refuse a directory once another has replaced it, whether or not they are resharding.
    this.#copies.length = 0;
    host.commandLine = { members: idsOf(this.#operator.members), lostReplicas: 'rejoin', ...this.#request };
  }

  /** Starts the members that are down, and follows the advice of one that is refused as an old copy. */
  async #repair(except?: Host): Promise<void> {
    const { members, around } = this.#operator;
    // After a deadline or three failed attempts, the status says which node to restart.
    const named = members.flatMap(({ id, node }) => {
      const advice = new RegExp(`node ${id} waits for (?:its restart|the restart of nodes? (\\d+))`);
      const found = advice.exec(node?.status().reshard?.detail ?? '');
      return found === null ? [] : [Number(found[1] ?? id)];
    });
    // The others need a moment to notice a restart.
    const isSettled = around.world.now > around.lastStepMs + this.#operator.allow(REOPEN_MS);
    const halted = members.filter(({ id }) => isSettled && named.includes(id));
    if (halted.length > 0) await this.#operator.stop(halted);
    for (const host of members.filter((one) => one.process === undefined && one !== except)) {
      if (OLD_COPY.test(host.failure?.message ?? '')) {
        if (host !== this.#fragile || !this.#isDamaged) around.world.fail(`node ${host.id} is refused as an old copy`);
        this.#operator.count('old copy refused after resharding');
        this.#wipe(host);
      }
      host.start();
    }
  }
}
