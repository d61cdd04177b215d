/**
 * Supervises the worker threads of a process: the group workers of each local replica and, at a node, the transport
 * worker that exchanges messages with the other nodes.
 */

import { resolveName } from '../../api/net/name-lookup.ts';
import { SynodError } from '../../base/errors.ts';
import type { WorkerData, WorkerMessage } from '../../replica/worker/protocol.ts';
import { AtomicsWaker, type Waker } from '../../rings/doorbell.ts';
import { WORKER_HOLD_WORD } from '../../rings/layout.ts';
import { StageTimes } from '../../rings/stage-times.ts';
import type { LookupAnswer, LookupRequest } from '../../transport/connection/relayed-names.ts';
import type { TransportControl, TransportData, TransportMessage } from '../../transport/link/worker-protocol.ts';
import { LinkStatusWriter } from '../../transport/link-status.ts';
import type { SpareThreads } from './spare-threads.ts';
import { SupervisedTask, type TaskOptions, WORKER_SILENT_BEATS } from './supervised-task.ts';
import type { TaskThread } from './task-thread.ts';

/**
 * A transport worker that makes no progress for this many seconds is terminated and restarted. The limit is short
 * because that worker does no blocking work.
 */
const TRANSPORT_SILENT_BEATS = 10;

/** Supervises one group worker of one replica. The same object represents the worker across all of its restarts. */
export class WorkerSlot extends SupervisedTask<WorkerData, WorkerMessage> {
  readonly replica: number;
  readonly worker: number;
  readonly stages: StageTimes;
  /**
   * The launch number (`epoch`) that this worker had when `restart` was last called. The state which that launch read
   * from the data directory is no longer valid.
   */
  #outdated = 0;

  constructor(replica: number, worker: number, options: TaskOptions<WorkerData, WorkerMessage>) {
    super(options);
    this.replica = replica;
    this.worker = worker;
    this.stages = new StageTimes(options.block);
  }

  /** True if the state that the running worker read from the data directory is no longer valid. */
  get isOutdated(): boolean {
    return this.#outdated === this.epoch;
  }

  /** Terminates the worker's thread, so that the restarted worker reads the data directory again. */
  restart(): Promise<void> {
    this.#outdated = this.epoch;
    return this.terminate();
  }
}

export interface SupervisorOptions {
  entry: URL;
  /** The thread that a node's only group worker shares with the transport. */
  sharedThread?: TaskThread | undefined;
  /** True if a restarted worker must load the machine's module again (thread-sharing.ts). */
  reloads?: boolean;
  spares?: SpareThreads | undefined;
  /** Returns a worker's startup data, except for `ownerEpoch` and `control`, which are added at each launch. */
  startupData(replica: number, worker: number): Omit<WorkerData, 'ownerEpoch' | 'control'>;
  wakerOf(block: SharedArrayBuffer): Waker;
  heapBytes?: number;
  startTimeoutMs: number;
  /** Closes a dead worker's WALs. None of the worker's writes may still be in flight when this returns (rule S22). */
  closeLog(replica: number, worker: number): void;
  onMessage(slot: WorkerSlot, message: WorkerMessage): void;
  onDown(slot: WorkerSlot, error: unknown): void;
  onUp(slot: WorkerSlot): void;
  onWarning(text: string): void;
}

export class Supervisor {
  /** All group workers of this process, ordered by replica and then by worker index. */
  readonly slots: readonly WorkerSlot[];

  constructor(blocks: readonly (readonly SharedArrayBuffer[])[], options: SupervisorOptions) {
    this.slots = blocks.flatMap((row, replica) =>
      row.map((block, worker) => {
        const slot: WorkerSlot = new WorkerSlot(replica, worker, {
          name: `Worker ${worker} of replica ${replica}`,
          entry: options.entry,
          sharedThread: options.sharedThread,
          reloads: options.reloads,
          spares: options.spares,
          block,
          waker: options.wakerOf(block),
          startTimeoutMs: options.startTimeoutMs,
          heapBytes: options.heapBytes,
          suspect: 'its log directory',
          silentBeatsMax: WORKER_SILENT_BEATS,
          replaysLog: true,
          startupData: () => options.startupData(replica, worker),
          cleanUp: () => options.closeLog(replica, worker),
          onMessage: (message) => options.onMessage(slot, message),
          onUp: () => options.onUp(slot),
          onDown: (error) => options.onDown(slot, error),
          onWarning: (text) => options.onWarning(text),
        });
        return slot;
      }),
    );
  }

  /**
   * Starts every worker. None does any work until all have recovered and checked their logs, so that a refused start
   * leaves the data to the previous code. After a failure, the caller must call `close`.
   *
   * @param complete The caller's own steps that may refuse the start. They run after the workers' checks.
   * @param hold If it returns a promise, the workers stay held until that resolves, although this call has returned.
   */
  async start(complete?: () => Promise<void> | void, hold?: () => Promise<void> | undefined): Promise<void> {
    for (const { words } of this.slots) Atomics.store(words, WORKER_HOLD_WORD, 1);
    try {
      await Promise.all(this.slots.map((slot) => slot.launch()));
      for (const slot of this.slots) slot.supervise();
      await complete?.();
    } catch (error) {
      for (const slot of this.slots) slot.abandon();
      throw error;
    }
    const held = hold?.();
    if (held === undefined) this.#release();
    else void held.then(() => this.#release());
  }

  #release(): void {
    for (const { words, doorbell } of this.slots) {
      Atomics.store(words, WORKER_HOLD_WORD, 0);
      doorbell.ring();
    }
  }

  slot(replica: number, worker: number): WorkerSlot {
    const found = this.slots.find((slot) => slot.replica === replica && slot.worker === worker);
    if (found === undefined)
      throw new SynodError('ERR_SYNOD_CONFIG', `There is no worker ${worker} of replica ${replica}.`);
    return found;
  }

  async close(): Promise<void> {
    await Promise.all(this.slots.map((slot) => slot.close()));
  }
}

export interface TransportHostOptions
  extends Pick<
    TaskOptions<TransportData, TransportMessage>,
    | 'entry'
    | 'block'
    | 'startTimeoutMs'
    | 'startupData'
    | 'onMessage'
    | 'onWarning'
    | 'watchMs'
    | 'sharedThread'
    | 'spares'
  > {
  linkStatus: SharedArrayBuffer;
  members: number;
}

/** Supervises the node's transport worker. While it is not running, the link status block shows all links as down. */
export class TransportSupervisor {
  readonly #task: SupervisedTask<TransportData, TransportMessage>;
  /** The address on which the node listens, or last listened. */
  address: { host: string; port: number } | undefined;

  constructor({ linkStatus, members, ...options }: TransportHostOptions) {
    this.#task = new SupervisedTask({
      ...options,
      name: 'The transport worker',
      waker: new AtomicsWaker(options.block),
      suspect: 'its address',
      isGuest: options.sharedThread !== undefined,
      silentBeatsMax: TRANSPORT_SILENT_BEATS,
      cleanUp: () => {},
      onMessage: (message: TransportMessage | LookupRequest) => {
        if (message.kind !== 'lookup') return options.onMessage(message);
        const { host } = message;
        void resolveName(host).then((found) =>
          this.#task.post({ kind: 'resolved', host, found } satisfies LookupAnswer),
        );
      },
      onUp: () => {
        const { host, port } = this.#task.ready as Extract<TransportMessage, { kind: 'ready' }>;
        this.address = { host, port };
      },
      onDown: (error) => {
        for (let member = 0; member < members; member++) new LinkStatusWriter(linkStatus, member).setDown();
        options.onWarning(`The transport worker exited: ${String(error)}`);
      },
    });
  }

  /** Resolves when the node is listening. Rejects with the worker's SynodError. */
  async start(): Promise<void> {
    await this.#task.launch();
    this.#task.supervise();
  }

  post(message: TransportControl): void {
    this.#task.post(message);
  }

  async close(): Promise<void> {
    await this.#task.close();
  }
}
