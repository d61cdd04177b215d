/** One simulated machine: its disk, the process that runs its node, and a client inside that process. */
import { SynodError } from '../../../../src/base/errors.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { openNode } from '../../../../src/open/open-node.ts';
import type { Entry as StoreEntry } from '../../../../src/store/types.ts';
// `openNode` imports this on demand, which would otherwise take real time.
import '../../../../src/server/open.ts';
import { Disk, type Entry, ROOT } from '../system/disk.ts';
import { THREAD_FAILURE } from '../system/threads.ts';
import { Process, type World } from '../system/world.ts';
import { type Call, type Outcome, perform } from './calls.ts';
import type { History } from './history.ts';
import { executeTool, type Paths, type Tool } from './tools.ts';

export const DIRECTORY = `${ROOT}/data`;
const BACKUP = `${ROOT}/backup`;
/** With up to three shards, these keys fall into all of them. */
export const KEYS = ['a', 'd', 'e'];
/** The longest pause between the calls of a client, in milliseconds. */
const THINK_MS = 700;
/** The errors with which a call may end while nodes fail and members change. */
const CALL_ERRORS = /^ERR_SYNOD_(TIMEOUT|OUTCOME_UNKNOWN|NO_LEADER|CLOSED|UPGRADING)$/;
/** The errors of a start that a service manager repeats until another member answers. */
const START_ERRORS = /^ERR_SYNOD_(DIRECTORY_MISMATCH|UNREACHABLE|MEMBERS)$/;
/** Log lines that no fault of the simulator may cause. */
const ALARMS = /stopped on replica|different states|differ from|histories differ|in the log, but could not/;

export type Stop = 'close' | 'kill' | 'power cut';

/** The part of a command line that differs between nodes and starts. */
export interface CommandLine
  extends Pick<NodeOptions, 'bootstrap' | 'join' | 'lostReplicas' | 'shards' | 'workers' | 'reshard' | 'maxPauseMs'> {
  members: readonly number[];
}

export interface Surroundings {
  world: World;
  history: History;
  settings: NodeOptions;
  trace(text: string): void;
  /** When a node was last started or stopped. */
  lastStepMs: number;
  /** True if the nodes listen for remote clients. */
  hasEndpoints?: boolean;
  /** While this is set, it replaces the calls of the hosts' own clients, so that the store stays unused. */
  callInstead?: ((host: Host, key: string, isWrite: boolean) => Promise<boolean>) | undefined;
  /** The factor by which the operator waits longer, because real processes may run on a busy machine. */
  slowness?: number;
  /** Creates the hosts, unless they are simulated ones. */
  createHost?(id: number, commandLine: CommandLine): Host;
}

export const entryOf = (id: number): string => `${id}@127.0.0.1:${7000 + id}`;

export class Host {
  readonly id: number;
  readonly disk = new Disk();
  /** The settings with which the simulated service manager starts the node. */
  commandLine: CommandLine;
  /** Undefined while the host is down. */
  process: Process | undefined;
  /** Undefined until `openNode` has resolved. */
  node: Node | undefined;
  /** True if a test makes shards stop at this node. */
  isFaulty = false;
  /** False if no client calls this node after its next start. */
  hasClient = true;
  /** Why the last start failed, once that process has exited. */
  failure: SynodError | undefined;
  /** Is called with each line that the node logs, at the moment when it does. */
  onLog: ((text: string) => void) | undefined;
  /** The `machine` setting of the next start. */
  machine: string;
  readonly paths: Paths = { directory: DIRECTORY, backup: BACKUP };
  protected readonly around: Surroundings;
  /** The process in which a test has crashed a worker. */
  #crashed: Process | undefined;
  #isBackingUp = false;

  constructor(id: number, commandLine: CommandLine, around: Surroundings) {
    this.id = id;
    this.commandLine = commandLine;
    this.around = around;
    this.machine = String(around.settings.machine ?? 'kv');
  }

  /** The address at which node `id` listens for its peers or for clients. */
  addressOf(id: number, listener: 'peers' | 'clients'): string {
    return `127.0.0.1:${(listener === 'peers' ? 7000 : 8000) + id}`;
  }

  get url(): string {
    return `http://${this.addressOf(this.id, 'clients')}`;
  }

  /** Starts the node without waiting for it. */
  start(commandLine = this.commandLine): Process {
    const { world, settings, trace, hasEndpoints } = this.around;
    const log = (_fields: object, text: string): void => {
      if (process.main.isDead) return;
      trace(`  node ${this.id}: ${text}`);
      const isAlarm = ALARMS.test(text) || (text.includes('worker exited') && this.#crashed !== process);
      if (text.includes('INVARIANT') || (isAlarm && !this.isFaulty)) world.fail(`node ${this.id} logged: ${text}`);
      this.onLog?.(text);
    };
    const ids = [...new Set([...commandLine.members, this.id])].sort((a, b) => a - b);
    const machine = this.machine;
    const options: NodeOptions = {
      ...{ ...settings, ...commandLine, id: this.id, directory: this.paths.directory, machine },
      ...(hasEndpoints === true && { client: { listen: this.addressOf(this.id, 'clients') } }),
      members: ids.map((id) => `${id}@${this.addressOf(id, 'peers')}`),
      logger: { debug: () => {}, info: log, warn: log, error: log },
    };
    trace(`start node ${this.id} with ${JSON.stringify(commandLine)}`);
    this.around.lastStepMs = world.now;
    const process = this.#spawn();
    this.process = process;
    this.failure = undefined;
    world.schedule(process.main, 0, () => {
      this.open(options, process).then(
        (node) => this.#onOpen(process, node),
        (error: unknown) => this.#onFailedStart(process, error),
      );
    });
    return process;
  }

  protected open(options: NodeOptions, _process: Process): Promise<Node> {
    return openNode(options);
  }

  /**
   * Creates a process, after removing any lock file. All simulated processes have the same pid, so a dead one's lock
   * would seem to be held.
   */
  #spawn(): Process {
    if (this.disk.find(`${DIRECTORY}/lock`) !== undefined) this.disk.name([`${DIRECTORY}/lock`, undefined]);
    return new Process(this.id, this.disk);
  }

  async #onOpen(process: Process, node: Node): Promise<void> {
    const { world } = this.around;
    if (process !== this.process) return;
    this.node = node;
    if (node.status().id !== this.id) world.fail(`node ${this.id} runs as node ${node.status().id}`);
    while (this.node === node && this.hasClient) {
      await this.call(world.prng.pick(KEYS), world.prng.chance(0.5));
      await world.sleep(THINK_MS * world.prng.float());
    }
  }

  async #onFailedStart(process: Process, error: unknown): Promise<void> {
    const { world, trace } = this.around;
    if (process !== this.process) return;
    if (!(error instanceof SynodError) || error.code === 'ERR_SYNOD_INVARIANT') throw error;
    trace(`  node ${this.id} does not start: ${error.message}`);
    await this.#exit(process, 'a failed start');
    this.failure = error;
    if (!START_ERRORS.test(error.code) && !this.isFaulty) world.fail(`node ${this.id}: ${error.message}`);
  }

  /** Ends a process that must be able to exit by itself. */
  async #exit(process: Process, after: string): Promise<void> {
    const { world } = this.around;
    for (let waited = 0; world.handlesOf(process).length > 0 && waited < 3000; waited += 100) await world.sleep(100);
    const handles = world.handlesOf(process);
    if (handles.length > 0) world.fail(`node ${this.id} does not exit after ${after}: it has ${handles.join(', ')}`);
    if (process === this.process) this.kill();
  }

  /** Makes one checked call from the node's own thread. Resolves with true if it was answered. */
  async call(key: string, isWrite: boolean, leaseShare = 0.3): Promise<boolean> {
    const { world, history, callInstead } = this.around;
    if (this.node === undefined) return false;
    if (callInstead !== undefined) return callInstead(this, key, isWrite);
    const { main } = this.process as Process;
    const write = isWrite ? history.beginWrite(this.id, key) : undefined;
    const onEntry = isWrite ? undefined : history.beginRead(this.id, key);
    const [{ result, code, message }] = await this.perform([
      write === undefined
        ? {
            name: 'get',
            keys: [key],
            options: { consistency: world.prng.chance(leaseShare) ? 'lease' : 'linearizable' },
          }
        : { name: 'put', keys: [key], values: [write.value] },
    ]);
    if (code === undefined) {
      write?.onRevision(result as number);
      onEntry?.(result as StoreEntry<string> | undefined);
    } else if (!main.isDead && !this.isFaulty && !CALL_ERRORS.test(code)) world.fail(`node ${this.id}: ${message}`);
    return code === undefined;
  }

  /** Makes calls through the node's embedded handle. The caller must run in the node's process. */
  async perform(calls: readonly Call[]): Promise<Outcome[]> {
    return this.node === undefined ? calls.map(() => ({ code: 'ERR_SYNOD_CLOSED' })) : perform(this.node, calls);
  }

  /** Writes an online backup to `paths.backup`. Resolves with false if that file is in use, or a fault has prevented it. */
  async backUp(): Promise<boolean> {
    const { node } = this;
    if (node === undefined || this.#isBackingUp) return false;
    this.#isBackingUp = true;
    try {
      await this.execute(() => node.backup(this.paths.backup));
      return true;
    } catch (error) {
      const { code, message } = error as SynodError;
      this.around.trace(`  the backup of node ${this.id} fails: ${message}`);
      const isExpected = CALL_ERRORS.test(code) || this.isFaulty || String(message).includes(THREAD_FAILURE);
      return isExpected ? false : falseIfKilled(error);
    } finally {
      this.#isBackingUp = false;
    }
  }

  /** Terminates a group worker. The caller must run in the node's process. */
  crashWorker(): void {
    this.expectCrash();
    this.node?.terminateWorker(0);
    if (this.process !== undefined) this.process.failsThreadStart = true;
  }

  /** Allows a worker of the present process to exit. */
  expectCrash(): void {
    this.#crashed = this.process;
  }

  /** Runs `action` in the node's process, or in a new one as a tool. Rejects if the process ends first. */
  execute<T>(action: () => Promise<T> | T, process = this.process ?? this.#spawn()): Promise<T> {
    const { world } = this.around;
    const caller = world.current;
    return new Promise((resolve, reject) => {
      const command = { name: 'a command', abort: () => settle(() => reject(new Killed())) };
      const settle = (answer: () => void): void => {
        if (process.main.resources.delete(command)) world.schedule(caller, 0, answer);
      };
      process.main.resources.add(command);
      world.schedule(process.main, 0, async () => {
        try {
          const result = await action();
          settle(() => resolve(result));
        } catch (error) {
          settle(() => reject(error));
        }
      });
    });
  }

  /**
   * Runs an offline tool in a new process. If `cutAt` is given, the power fails before the tool's `cutAt`th change of
   * the disk.
   */
  tool<T>(action: () => Promise<T> | T, cutAt = Infinity): Promise<T> {
    const process = this.#spawn();
    this.process = process;
    this.cutPowerAt(cutAt);
    // Tools name files after the time, so the next one must not run in the same millisecond.
    return this.execute(action, process).finally(() => {
      this.kill();
      return this.around.world.sleep(1);
    });
  }

  /** Runs one of the runbooks' tools, as `tool` does. */
  runTool(tool: Tool, cutAt = Infinity): Promise<void> {
    return this.tool(() => executeTool(tool, this.paths), cutAt);
  }

  /** Cuts the power before the process changes the disk for the `count`th time from now. */
  cutPowerAt(count: number): void {
    const process = this.process as Process;
    let left = count;
    process.beforeWrite = () => {
      left -= 1;
      if (left !== 0 || process !== this.process) return;
      this.around.trace(`the power fails at node ${this.id}`);
      this.kill(true);
    };
  }

  async stop(how: Stop): Promise<void> {
    const { process, node } = this;
    if (process === undefined) return;
    this.around.trace(`${how}: node ${this.id}`);
    if (how === 'close' && node !== undefined) {
      this.around.world.resume(process);
      this.node = undefined;
      await this.execute(() => node.close());
      await this.#exit(process, 'close()');
    } else this.kill(how === 'power cut');
  }

  kill(isPowerCut = false): void {
    this.around.lastStepMs = this.around.world.now;
    this.process?.main.kill(isPowerCut);
    this.process = undefined;
    this.node = undefined;
    if (isPowerCut) this.disk.cutPower(this.around.world.prng);
  }

  describe(): string {
    if (this.node === undefined) return this.process === undefined ? 'a stop' : 'its start';
    const { epoch, isChanging, shards, links } = this.node.status();
    const groups = shards.map(({ role, leader, commitWatermark }) => `${role} of ${leader} at slot ${commitWatermark}`);
    const peers = links.map(({ node, state, reason }) => `${node} ${state === 'up' ? state : reason}`);
    return `epoch ${epoch}${isChanging ? ', changing' : ''}; ${groups.join(', ')}; links ${peers.join(', ')}`;
  }

  /** Returns a snapshot of the data directory. */
  copy(): Entry {
    return this.disk.copy(this.disk.get(DIRECTORY), true);
  }

  /** Replaces the data directory with a copy, made by `cp` or by a volume snapshot. */
  putBack(copy: Entry, isVolume: boolean): void {
    this.around.trace(`node ${this.id} gets an old ${isVolume ? 'volume' : 'copy'}`);
    this.disk.put(DIRECTORY, this.disk.copy(copy, isVolume));
  }

  /** True if the data directory has a file of this name. */
  has(name: string): boolean {
    return this.disk.find(`${DIRECTORY}/${name}`) !== undefined;
  }

  /** The file at `paths.backup`. */
  get backup(): Entry {
    return this.disk.get(BACKUP);
  }

  set backup(file: Entry) {
    this.disk.put(BACKUP, file);
  }

  wipe(): void {
    this.around.trace(`node ${this.id} loses its disk`);
    this.disk.put(DIRECTORY, undefined);
  }
}

/** The process was killed while it ran a command. */
export class Killed extends Error {}

/** Handles the rejection of a command whose process may be killed. */
export function falseIfKilled(error: unknown): false {
  if (error instanceof Killed) return false;
  throw error;
}
