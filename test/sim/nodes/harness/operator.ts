/** The steps that an operator takes on a simulated cluster, and the progress that each must make. */
import type { SynodError } from '../../../../src/base/errors.ts';
import type { Prng } from '../../../../src/base/prng.ts';
import type { Entry } from '../system/disk.ts';
import type { Network } from '../system/network.ts';
import { type CommandLine, falseIfKilled, Host, KEYS, Killed, type Stop, type Surroundings } from './host.ts';
import { type Mark, Timeline } from './timeline.ts';
import type { Tool } from './tools.ts';

/** How long any step may take while a majority is healthy, in virtual milliseconds. */
const PATIENCE_MS = 30_000;
/** The longest time from the start of one wait to the start of the next. */
const HANG_MS = 4 * PATIENCE_MS;
const POLL_MS = 50;
/** A power cut strikes a tool before one of its first so many disk changes, which usually are all of them. */
const DISK_CHANGES: Readonly<Record<Tool['name'], number>> = {
  accept: 40,
  backup: 40,
  recover: 64,
  reshard: 400,
  restore: 64,
};
const STOPS: readonly Stop[] = ['close', 'kill', 'power cut'];

export interface Members {
  voters: readonly Host[];
  standbys: readonly Host[];
}

/** A data directory as it once was, and the command line of that time. */
export interface Copy {
  host: Host;
  directory: Entry;
  commandLine: CommandLine;
  /** The number of voters at that time, or 0 if the host was not one of them. */
  voters: number;
}

export const idsOf = (hosts: readonly Host[]): number[] => hosts.map(({ id }) => id);

function describeRights(members: readonly { id: number; votes: boolean }[]): string {
  return members
    .map(({ id, votes }) => `${id} ${votes}`)
    .sort()
    .join();
}

export class Operator implements Members {
  readonly around: Surroundings;
  readonly network: Network;
  readonly timeline: Timeline;
  /** A story gives each episode its own generator. */
  prng: Prng;
  /** The newest `machine` setting, with which new hosts start. */
  machine: string;
  /** True while the user machine takes calls. */
  hasMachine = false;
  voters: readonly Host[] = [];
  standbys: readonly Host[] = [];
  /** Former members whose directories still exist. */
  removed: Host[] = [];
  copies: Copy[] = [];
  /** The hosts that were the only voter at some time. */
  readonly soleVoters = new Set<Host>();
  /** How often each situation occurred. */
  readonly counts: Record<string, number> = {};
  /** Is called whenever all members must have one history. */
  onRepaired = (): void => {};
  /** Is called before resharding, after which a slot of a shard may hold another value than before. */
  onResharding = (): void => {};
  readonly #usedIds = new Set<number>();

  constructor(around: Surroundings, network: Network, prng: Prng) {
    this.around = around;
    this.network = network;
    this.prng = prng;
    this.timeline = new Timeline(around.history);
    this.machine = String(around.settings.machine ?? 'kv');
  }

  get members(): Host[] {
    return [...this.voters, ...this.standbys];
  }

  tally(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }

  count(what: string): void {
    this.tally(what);
    this.around.trace(`== ${what} (voters ${idsOf(this.voters)}; standbys ${idsOf(this.standbys)})`);
  }

  /** Returns the hosts in random order. */
  shuffled(hosts: readonly Host[]): Host[] {
    const keyed = hosts.map((host) => ({ host, key: this.prng.float() }));
    return keyed.sort((a, b) => a.key - b.key).map(({ host }) => host);
  }

  /** Ids are drawn at random, because the lower id of two nodes opens their link. */
  newHost(commandLine: CommandLine, wantedId = 0): Host {
    let id = wantedId;
    while (id === 0 || this.#usedIds.has(id)) id = this.prng.range(1, 100);
    this.#usedIds.add(id);
    const host = this.around.createHost?.(id, commandLine) ?? new Host(id, commandLine, this.around);
    host.machine = this.machine;
    return host;
  }

  /** Lets up to `ms` pass. */
  idle(ms: number): Promise<void> {
    return this.around.world.sleep(ms * this.prng.float());
  }

  /** Returns the time to allow for something that takes at most `ms` on an idle machine. */
  allow(ms: number): number {
    return ms * (this.around.slowness ?? 1);
  }

  async until(what: string, holds: () => Promise<boolean> | boolean, patienceMs = PATIENCE_MS): Promise<void> {
    const { world } = this.around;
    world.deadline = { wait: what, time: world.now + this.allow(HANG_MS) };
    for (const end = world.now + this.allow(patienceMs); !(await holds()); await world.sleep(POLL_MS))
      if (world.now > end) {
        for (const host of this.members) this.around.trace(`  node ${host.id} is at ${host.describe()}`);
        world.fail(`no progress: waited in vain until ${what}`);
      }
  }

  stop(hosts: readonly Host[]): Promise<unknown> {
    return Promise.all([...new Set(hosts)].map((host) => host.stop(this.prng.pick(STOPS))));
  }

  /** Starts the hosts that are down. Sometimes the power fails during a first attempt. */
  async start(hosts: readonly Host[]): Promise<void> {
    for (const host of this.shuffled(hosts.filter(({ process }) => process === undefined))) {
      if (this.prng.chance(0.15)) await this.#interruptedStart(host);
      host.start();
    }
  }

  async #interruptedStart(host: Host): Promise<void> {
    this.count('power cut during a start');
    host.start();
    host.cutPowerAt(this.prng.range(1, 50));
    await this.idle(300);
    host.kill(true);
  }

  /**
   * Waits until each host has the current members and votes if it should. A failed start is repeated. Voting rights are
   * compared too, because a standby that has yet to learn of its promotion reports no shard without a vote.
   */
  async ready(hosts: readonly Host[] = this.members): Promise<void> {
    const expected = describeRights(this.members.map((host) => ({ id: host.id, votes: this.voters.includes(host) })));
    for (const host of hosts) {
      await this.until(`node ${host.id} is ready`, () => {
        if (host.process === undefined) host.start();
        const status = host.node?.status();
        if (status === undefined || status.isChanging || status.withoutVote?.length !== 0) return false;
        const isLed = status.shards.every(({ leader, role }) => leader > 0 && role !== 'joining');
        return isLed && describeRights(status.members) === expected;
      });
    }
  }

  /** Requires that every key can be read and written through `host`. */
  async expectService(host: Host): Promise<void> {
    await this.until(`node ${host.id} serves`, async () => {
      if (host.process === undefined) host.start();
      return this.serves(host);
    });
  }

  /** Tries once to read and write every key through `host`. */
  async serves(host: Host): Promise<boolean> {
    if (host.node === undefined) return false;
    const calls = (isWrite: boolean) => Promise.all(KEYS.map((key) => host.call(key, isWrite)));
    const both = async () => (await calls(false)).every(Boolean) && (await calls(true)).every(Boolean);
    return host.execute(both).catch(falseIfKilled);
  }

  /** Writes one key `count` times through `host`, one write after the other. */
  async fill(host: Host, count: number): Promise<void> {
    let left = count;
    const write = async (): Promise<boolean> => {
      for (; left > 0; left--) await host.call(KEYS[0], true);
      return true;
    };
    await this.until(`node ${host.id} has written`, () => !!host.node && host.execute(write).catch(falseIfKilled));
  }

  /** Returns a mark whose writes `host` holds, because it has answered a later write in every shard. */
  async catchUp(host: Host): Promise<Mark> {
    const mark = this.timeline.mark();
    await this.expectService(host);
    return mark;
  }

  /** Runs an offline tool, which a power cut may interrupt once. Sometimes it is run again after its success. */
  async runTool(host: Host, tool: Tool): Promise<void> {
    this.around.trace(
      `synod ${tool.name}${tool.without === undefined ? '' : ` --without ${tool.without}`} at node ${host.id}`,
    );
    const cutAt = this.prng.chance(0.3) ? this.prng.range(1, DISK_CHANGES[tool.name]) : Infinity;
    await host.runTool(tool, cutAt).catch(async (error: unknown) => {
      if (!(error instanceof Killed)) throw error;
      this.count('power cut in a tool');
      await host.runTool(tool).catch((again: SynodError) => {
        if (tool.name === 'restore' && again.code === 'ERR_SYNOD_DIRECTORY_MISMATCH') {
          host.wipe();
          return host.runTool(tool);
        }
        // The retry may fail because the first run had already completed before the power cut.
        if (tool.name !== 'recover' || !host.has('restored.json')) throw again;
        return undefined;
      });
    });
    if (!this.prng.fork(`repeat ${this.around.world.events}`).chance(0.15)) return;
    this.count('repeated tool');
    this.around.trace(`synod ${tool.name} again at node ${host.id}`);
    await host.runTool(tool).catch((error: SynodError) => {
      // These two may refuse a directory that they have already written, but must leave it intact.
      if ((tool.name !== 'restore' && tool.name !== 'recover') || !error.code?.startsWith('ERR_SYNOD_')) throw error;
    });
  }

  /** Starts a node that waits to be added. Sometimes it is restarted while it waits. */
  async offer(id?: number): Promise<Host> {
    const host = this.newHost({ members: idsOf(this.members), join: true }, id);
    this.#matchMachine(host);
    await this.start([host]);
    if (this.prng.chance(0.3)) {
      await this.idle(100);
      this.count('restart while waiting to join');
      await this.stop([host]);
      await this.start([host]);
    }
    return host;
  }

  /** While a machine is being added, members that lack it refuse an empty directory that has it. */
  #matchMachine(host: Host): void {
    if (this.members.some(({ machine }) => machine === 'kv')) host.machine = 'kv';
  }

  /** Requests the members once. Resolves with false if the request was refused or has not completed in time. */
  request(through: Host, { voters, standbys }: Members, timeout = 2000): Promise<boolean> {
    const { node } = through;
    if (node === undefined) return Promise.resolve(false);
    const wanted = idsOf([...voters, ...standbys]).map((id) => `${id}@${through.addressOf(id, 'peers')}`);
    const change = () => node.changeMembers(wanted, { standbys: idsOf(standbys), timeout });
    return through.execute(change).then(
      () => true,
      (error: SynodError) => {
        this.around.trace(`  node ${through.id} answers: ${error.message}`);
        return /^ERR_SYNOD_MEMBERS/.test(error.code) ? false : falseIfKilled(error);
      },
    );
  }

  /** Repeats the request until the members are the wanted ones. */
  async change(through: Host, wanted: Members): Promise<void> {
    const text = `voters ${idsOf(wanted.voters)} and standbys ${idsOf(wanted.standbys)}`;
    this.around.trace(`ask node ${through.id} for ${text}`);
    await this.until(`the members are ${text}`, () => this.request(through, wanted));
    const before = this.members;
    this.voters = wanted.voters;
    this.standbys = wanted.standbys;
    this.removed.push(...before.filter((host) => !this.members.includes(host)));
    this.copies = this.copies.filter(({ host }) => this.members.includes(host));
    for (const host of this.members) if (this.prng.chance(0.5)) host.commandLine = { members: idsOf(this.members) };
    this.#countVoters();
  }

  #countVoters(): void {
    if (this.voters.length === 1) this.soleVoters.add(this.voters[0]);
    this.count(['one voter', 'two voters'][this.voters.length - 1] ?? 'three or more voters');
  }

  keepCopy(host: Host): Copy {
    const voters = this.voters.includes(host) ? this.voters.length : 0;
    const copy = { host, directory: host.copy(), commandLine: host.commandLine, voters };
    this.copies.push(copy);
    return copy;
  }

  /** Gives a member an empty directory, as the manual says for a lost disk. */
  async rejoin(host: Host): Promise<void> {
    await this.stop([host]);
    host.wipe();
    this.#matchMachine(host);
    this.copies = this.copies.filter((copy) => copy.host !== host);
    host.commandLine = { members: idsOf(this.members), lostReplicas: 'rejoin' };
    await this.start([host]);
  }

  /** Starts a new cluster, and waits until it serves. An id of 0 is drawn at random. */
  async bootstrap(ids: readonly number[]): Promise<Host[]> {
    const founders = ids.map((id) => this.newHost({ members: [] }, id));
    this.found(founders, true);
    await this.start(founders);
    await this.ready();
    await this.expectService(founders[0]);
    return founders;
  }

  /** Makes these hosts a new cluster, which has nothing in common with the former one. */
  found(voters: readonly Host[], bootstrap: boolean): void {
    this.voters = voters;
    this.standbys = [];
    this.removed = [];
    this.copies = [];
    for (const host of voters) host.commandLine = { members: idsOf(voters), bootstrap };
    this.#countVoters();
    if (!bootstrap) this.onRepaired();
  }
}
