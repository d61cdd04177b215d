/**
 * The threads of a process: one task for each worker of each local replica and, if there are remote members, the
 * transport worker that carries frames to them.
 */
import { SynodError } from '../../base/errors.ts';
import { AtomicsWaker, type Waker } from '../../platform/memory/doorbell.ts';
import { StageTimes } from '../../platform/memory/stage-times.ts';
import type { WorkerData, WorkerMessage } from '../../replica/worker/protocol.ts';
import type { TransportControl, TransportData, TransportMessage } from '../../transport/link/worker-protocol.ts';
import { LinkStatusWriter } from '../../transport/link-status.ts';
import { SupervisedTask, type TaskOptions } from './supervised-task.ts';

/**
 * The seconds that a group worker may stall. The limit is generous because a machine may take long to apply one
 * command.
 */
const WORKER_SILENT_BEATS = 30;
/** The seconds that the transport worker may stall. It never blocks. */
const TRANSPORT_SILENT_BEATS = 10;

/** One worker of one replica, across all its restarts. */
export class WorkerSlot extends SupervisedTask<WorkerData, WorkerMessage> {
  readonly replica: number;
  readonly worker: number;
  readonly stages: StageTimes;
  /** The launch number (`epoch`) of the last launch of this worker that read its state from a rolled-back disk. */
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
  /** Returns a worker's startup data without the epoch and the port. */
  startupData(replica: number, worker: number): Omit<WorkerData, 'ownerEpoch' | 'control'>;
  wakerOf(block: SharedArrayBuffer): Waker;
  startTimeoutMs: number;
  /** Closes a dead worker's WALs. None of the worker's writes may still be in flight when this returns (rule S22). */
  closeLog(replica: number, worker: number): void;
  onMessage(slot: WorkerSlot, message: WorkerMessage): void;
  onDown(slot: WorkerSlot, error: unknown): void;
  onUp(slot: WorkerSlot): void;
  onWarning(text: string): void;
}

export class Supervisor {
  /** Ordered by replica and then by worker. */
  readonly slots: readonly WorkerSlot[];

  constructor(blocks: readonly (readonly SharedArrayBuffer[])[], options: SupervisorOptions) {
    this.slots = blocks.flatMap((row, replica) =>
      row.map((block, worker) => {
        const slot: WorkerSlot = new WorkerSlot(replica, worker, {
          name: `Worker ${worker} of replica ${replica}`,
          entry: options.entry,
          block,
          waker: options.wakerOf(block),
          startTimeoutMs: options.startTimeoutMs,
          suspect: 'its log directory',
          silentBeatsMax: WORKER_SILENT_BEATS,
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

  /** Starts every worker and waits until all are ready. */
  async start(): Promise<void> {
    await Promise.all(this.slots.map((slot) => slot.launch()));
    for (const slot of this.slots) slot.supervise();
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
    'entry' | 'block' | 'startTimeoutMs' | 'startupData' | 'onMessage' | 'onWarning' | 'watchMs'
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
      silentBeatsMax: TRANSPORT_SILENT_BEATS,
      cleanUp: () => {},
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
