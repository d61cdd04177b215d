/** A host whose node and tools run in real child processes (`process-main.ts`), on a real directory. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, linkSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeStatus } from '../../../../src/api/status/status.ts';
import { type ErrorCode, SynodError } from '../../../../src/base/errors.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { Node } from '../../../../src/handles/node.ts';
import type { Entry } from '../system/disk.ts';
import type { Process } from '../system/world.ts';
import type { Call, Outcome } from './calls.ts';
import { type CommandLine, Host, type Stop, type Surroundings } from './host.ts';
import type { Report, Request } from './process-main.ts';
import type { Paths, Tool } from './tools.ts';

/** A process that has closed its node must exit within this time. */
const EXIT_MS = 20_000;
/** The time that all threads of a process get to stop after SIGSTOP. */
const STOP_MS = 30;
/** A node whose id is a multiple of this runs without the addon, so that both implementations meet in one cluster. */
const FALLBACK_IDS = 5;
/** A snapshot of a volume differs from a copy in that this file keeps its inode. */
const STAMP = 'stamp.json';

/** What the hosts of one run share. */
export interface Site {
  root: string;
  ports: readonly number[];
  /** The node ids, in the order in which they got their ports. */
  ids: number[];
  /** Settles once all children so far have loaded their modules or ended. */
  loaded: Promise<unknown>;
}

const children = new WeakMap<Process, ChildProcess>();
/** The path of each saved directory or backup. */
const saved = new WeakMap<Entry, string>();

export function signal(process: Process, name: 'SIGSTOP' | 'SIGCONT'): void {
  children.get(process)?.kill(name);
}

function handleOf(path: string): Entry {
  const entry = new Map();
  saved.set(entry, path);
  return entry;
}

/** The parent's end of a child process. A request to a child that has ended never settles. */
class Child {
  readonly process = fork(new URL('./process-main.js', import.meta.url), { serialization: 'advanced', execArgv: [] });
  readonly exited = once(this.process, 'exit');
  /** The node's latest status. The child sends it regularly, and with every reply. */
  status: NodeStatus | undefined;
  readonly #pending: ((report: Report) => void)[] = [];

  constructor(log: (text: string) => void) {
    this.process.on('message', (report: Report) => {
      this.status = report.status ?? this.status;
      if (report.log !== undefined) log(report.log);
      if (report.id !== undefined) this.#pending[report.id](report);
    });
  }

  request<T>(name: Request['name'], ...args: unknown[]): Promise<T> {
    return new Promise((resolve, reject) => {
      const settle = ({ result, error }: Report): void =>
        error === undefined ? resolve(result as T) : reject(new SynodError(error.code as ErrorCode, error.message));
      this.process.send({ id: this.#pending.push(settle) - 1, name, args }, () => {});
    });
  }
}

export class ProcessHost extends Host {
  override readonly paths: Paths;
  readonly #site: Site;
  #child: Child | undefined;
  /** The change of the disk before which the next process kills itself. */
  #cutAt = Infinity;

  constructor(id: number, commandLine: CommandLine, around: Surroundings, site: Site) {
    super(id, commandLine, around);
    this.#site = site;
    const folder = join(site.root, `node-${id}`);
    mkdirSync(folder);
    this.paths = { directory: join(folder, 'data'), backup: join(folder, 'backup') };
  }

  override addressOf(id: number, listener: 'peers' | 'clients'): string {
    const { ids, ports } = this.#site;
    if (!ids.includes(id)) ids.push(id);
    return `127.0.0.1:${ports[2 * ids.indexOf(id) + (listener === 'peers' ? 0 : 1)]}`;
  }

  override start(commandLine?: CommandLine): Process {
    this.#cutAt = Infinity;
    return super.start(commandLine);
  }

  override cutPowerAt(count: number): void {
    this.#cutAt = count;
  }

  /** Starts the child of `process` once the previous one has exited. Never settles if `process` is killed before. */
  async #fork(process: Process, log: (text: string) => void): Promise<Child> {
    await this.#child?.exited;
    if (process.main.isDead) return new Promise(() => {});
    const [child, cutAt] = [new Child(log), this.#cutAt];
    this.#child = child;
    children.set(process, child.process);
    process.main.resources.add({ name: 'a process', abort: () => child.process.kill('SIGKILL') });
    void child.exited.then(([code, name]) => {
      if (process.main.isDead || code === 0) return;
      if (name === 'SIGKILL' && cutAt !== Infinity) this.kill(true);
      else this.around.world.fail(`node ${this.id} has crashed: ${name ?? `exit code ${code}`}`);
    });
    // Nodes that are started together must come up within seconds of each other, even on a busy machine.
    const site = this.#site;
    site.loaded = Promise.all([site.loaded, Promise.race([child.request('ping'), child.exited])]);
    for (let awaited: unknown; awaited !== site.loaded; await awaited) awaited = site.loaded;
    if (cutAt !== Infinity) await child.request('cut', cutAt);
    return child;
  }

  /** Resolves with a stand-in that has the methods of a node that the episodes use. */
  protected override async open({ logger, ...options }: NodeOptions, process: Process): Promise<Node> {
    const child = await this.#fork(process, (text) => logger?.info({}, text));
    await child.request('open', { ...options, ...(this.id % FALLBACK_IDS === 0 && { native: 'off' }) });
    const call =
      (method: string) =>
      (...args: unknown[]) =>
        child.request('call', method, args);
    // The real methods throw if the leader has changed meanwhile.
    const tell =
      (method: string) =>
      (...args: unknown[]) =>
        void call(method)(...args).catch(() => {});
    const close = async (): Promise<void> => {
      await child.request('close');
      const timer = setTimeout(() => this.around.world.fail(`node ${this.id} does not exit after close()`), EXIT_MS);
      await child.exited;
      clearTimeout(timer);
    };
    return {
      ...{
        status: () => child.status,
        close,
        changeMembers: call('changeMembers'),
        backup: call('backup'),
        ready: call('ready'),
        assess: call('assess'),
      },
      ...{
        snapshot: tell('snapshot'),
        terminateWorker: tell('terminateWorker'),
        transferLeadership: tell('transferLeadership'),
      },
      get links() {
        return child.status?.links;
      },
    } as unknown as Node;
  }

  override perform(calls: readonly Call[]): Promise<Outcome[]> {
    return this.node === undefined ? super.perform(calls) : (this.#child as Child).request('perform', calls);
  }

  override runTool(tool: Tool, cutAt = Infinity): Promise<void> {
    const run = async () =>
      (await this.#fork(this.process as Process, () => {})).request<void>('tool', tool, this.paths);
    return this.tool(run, cutAt).finally(() => this.#child?.exited);
  }

  override async stop(how: Stop): Promise<void> {
    await super.stop(how);
    await this.#child?.exited;
  }

  /** Kills the host's process at the end of a run. */
  async end(): Promise<void> {
    this.kill();
    await this.#child?.exited;
  }

  override copy(): Entry {
    const path = mkdtempSync(join(this.#site.root, 'copy-'));
    const { process } = this;
    if (process !== undefined) signal(process, 'SIGSTOP');
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STOP_MS);
    copyDirectory(this.paths.directory, path, true);
    if (process !== undefined) signal(process, 'SIGCONT');
    return handleOf(path);
  }

  override putBack(copy: Entry, isVolume: boolean): void {
    this.around.trace(`node ${this.id} gets an old ${isVolume ? 'volume' : 'copy'}`);
    copyDirectory(saved.get(copy) as string, this.paths.directory, isVolume);
  }

  override has(name: string): boolean {
    return existsSync(join(this.paths.directory, name));
  }

  override get backup(): Entry {
    const path = join(mkdtempSync(join(this.#site.root, 'backup-')), 'backup');
    cpSync(this.paths.backup, path);
    return handleOf(path);
  }

  override set backup(file: Entry) {
    cpSync(saved.get(file) as string, this.paths.backup);
  }

  override wipe(): void {
    this.around.trace(`node ${this.id} loses its disk`);
    rmSync(this.paths.directory, { recursive: true, force: true });
  }
}

function copyDirectory(from: string, to: string, keepsInodes: boolean): void {
  rmSync(to, { recursive: true, force: true });
  cpSync(from, to, { recursive: true });
  rmSync(join(to, 'lock'), { force: true });
  if (!keepsInodes || !existsSync(join(from, STAMP))) return;
  rmSync(join(to, STAMP));
  linkSync(join(from, STAMP), join(to, STAMP));
}
