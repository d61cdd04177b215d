/**
 * Runs the node of `synod node` on a supervised thread of its own (workers/node-worker.ts). The main thread then only
 * handles signals and output, shows that the directory is held, and replaces the thread if it dies or stalls.
 */
import { rmSync } from 'node:fs';
import { SynodError } from '../../base/errors.ts';
import { TIMER_MS_MAX } from '../../base/limits.ts';
import type { Logger, NodeConfig } from '../../config/index.ts';
import { SupervisedTask, WORKER_SILENT_BEATS } from '../../coordinator/workers/supervised-task.ts';
import type { NodeResources, PipedFiles } from '../../coordinator/workers/thread-sharing.ts';
import type { NodeTaskData, NodeTaskMessage, OpenedNode } from '../../handles/node-task.ts';
import { linuxPart, loadNative } from '../../platform/addon/binding.ts';
import { checkRoomForThreads } from '../../platform/address-space.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import { AtomicsWaker } from '../../rings/doorbell.ts';
import { WORKER_WORDS } from '../../rings/layout.ts';
import { LOCK_HEARTBEAT_MS, LockHeartbeat } from '../../storage/datadir/lock-heartbeat.ts';

export class NodeThread {
  readonly task: SupervisedTask<NodeTaskData, NodeTaskMessage>;
  readonly #config: NodeConfig;
  readonly #logger: Logger;
  #resources: NodeResources | undefined;
  #piped: PipedFiles = {};
  #certificates: NodeTaskData['certificates'];
  #access: NodeTaskData['access'];
  #heartbeat: NodeJS.Timeout | undefined;
  #onClosed: ((failure?: string) => void) | undefined;

  constructor(config: NodeConfig, logger: Logger) {
    checkRoomForThreads(1);
    this.#config = config;
    this.#logger = logger;
    const block = new SharedArrayBuffer(WORKER_WORDS * 4);
    this.task = new SupervisedTask({
      name: "The node's thread",
      entry: moduleUrl('workers/node-worker'),
      block,
      waker: new AtomicsWaker(block),
      // `openNode` limits its own steps, and may wait for a cluster to join for as long as it takes.
      startTimeoutMs: TIMER_MS_MAX,
      suspect: 'its directory',
      silentBeatsMax: WORKER_SILENT_BEATS,
      startupData: () => ({
        block,
        config,
        piped: this.#piped,
        certificates: this.#certificates,
        access: this.#access,
      }),
      cleanUp: () => this.#cleanUp(),
      onMessage: (message) => this.#onMessage(message),
      onUp: () => {},
      onDown: (error) => {
        if (this.#onClosed !== undefined) this.#onClosed(String(error));
        else logger.error({}, `The node's thread exited, and is restarted: ${String(error)}`);
      },
      onWarning: (text) => logger.warn({}, text),
    });
  }

  /** Resolves when the node is open. Rejects like `openNode`. */
  async open(): Promise<OpenedNode> {
    try {
      await this.task.launch();
    } catch (error) {
      await this.#stop();
      throw error;
    }
    const { opened, piped } = this.task.ready as Extract<NodeTaskMessage, { kind: 'ready' }>;
    this.#piped = piped;
    this.task.supervise();
    return opened;
  }

  async close(): Promise<void> {
    const failure = await new Promise<string | undefined>((resolve) => {
      this.#onClosed = resolve;
      if (this.task.isUp) this.task.finish('close');
      else resolve(undefined);
    });
    await this.#stop();
    if (failure !== undefined)
      throw new SynodError('ERR_SYNOD_INVARIANT', `The node did not close cleanly: ${failure}`);
  }

  async #stop(): Promise<void> {
    await this.task.close();
    clearInterval(this.#heartbeat);
  }

  #onMessage(message: NodeTaskMessage): void {
    if (message.kind === 'log') this.#logger[message.level](message.fields, message.text);
    else if (message.kind === 'closed') this.#onClosed?.(message.failure);
    else if (message.kind === 'certificates') this.#certificates = message.working;
    else if (message.kind === 'access') this.#access = message.entries;
    else if (message.kind === 'resources') {
      this.#resources = message.resources;
      const { lock } = message.resources;
      // Resharding opens the directory more than once.
      clearInterval(this.#heartbeat);
      // The node's thread cannot show its heartbeat while it recovers the log.
      if (lock !== undefined) this.#heartbeat = setInterval(() => new LockHeartbeat(lock).show(), LOCK_HEARTBEAT_MS);
    }
  }

  /** Does what the end of a process would do: waits for the dead thread's WAL writes (rule S22), and ends its lock. */
  #cleanUp(): void {
    clearInterval(this.#heartbeat);
    if (this.#resources === undefined) return;
    const { lock, logDirectories } = this.#resources;
    const addon = linuxPart(loadNative(this.#config.native).binding);
    for (const directory of logDirectories) addon?.logCloseDirectory(directory);
    if (lock !== undefined && new LockHeartbeat(lock).show()) rmSync(lock.path, { force: true });
    this.#resources = undefined;
  }
}
