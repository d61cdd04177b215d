/**
 * The threads of a process: a task per worker of each replica here, and where members live elsewhere, the task that carries frames to them.
 */
import { SynodError } from '../../base/errors.ts';
import { AtomicsWaker, type Waker } from '../../platform/memory/doorbell.ts';
import { StageTimes } from '../../platform/memory/stage-times.ts';
import type { WorkerData, WorkerMessage } from '../../replica/worker/protocol.ts';
import type { TransportControl, TransportData, TransportMessage } from '../../transport/link/worker-protocol.ts';
import { LinkStatusWriter } from '../../transport/link-status.ts';
import { SupervisedTask, type TaskOptions } from './supervised-task.ts';

/** Seconds that a group worker may stand still: a machine may take long over one command. */
const WORKER_SILENT_BEATS = 30;
/** The same of the transport worker, which never waits for anything. */
const TRANSPORT_SILENT_BEATS = 10;

/** One worker of one replica, over all its restarts. */
export class WorkerSlot extends SupervisedTask<WorkerData, WorkerMessage> {
  readonly replica: number;
  readonly worker: number;
  readonly stages: StageTimes;
  /** The last life that read a disk which had gone back. */
  #outdated = 0;

  constructor(replica: number, worker: number, options: TaskOptions<WorkerData, WorkerMessage>) {
    super(options);
    this.replica = replica;
    this.worker = worker;
    this.stages = new StageTimes(options.block);
  }

  /** What its present life knows of the directory holds no more. */
  get isOutdated(): boolean {
    return this.#outdated === this.epoch;
  }

  /** Ends the thread; the next life reads the directory anew. */
  beginAnew(): Promise<void> {
    this.#outdated = this.epoch;
    return this.terminate();
  }
}

export interface SupervisorOptions {
  entry: URL;
  /** Everything of a worker's birth data but the epoch and the port. */
  birthData(replica: number, worker: number): Omit<WorkerData, 'ownerEpoch' | 'control'>;
  wakerOf(block: SharedArrayBuffer): Waker;
  startTimeoutMs: number;
  /** The dead worker's log: nothing of it may be in flight when this returns (S22). */
  closeLog(replica: number, worker: number): void;
  onMessage(slot: WorkerSlot, message: WorkerMessage): void;
  onDown(slot: WorkerSlot, error: unknown): void;
  onUp(slot: WorkerSlot): void;
  onWarning(text: string): void;
}

export class Supervisor {
  /** By replica, then by worker. */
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
          birthData: () => options.birthData(replica, worker),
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
    'entry' | 'block' | 'startTimeoutMs' | 'birthData' | 'onMessage' | 'onWarning' | 'watchMs'
  > {
  linkStatus: SharedArrayBuffer;
  members: number;
}

/** The node's transport worker. While none runs all links are down, which group workers see in the link status block. */
export class TransportSupervisor {
  readonly #task: SupervisedTask<TransportData, TransportMessage>;
  /** Where the node listens, or did last. */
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
        options.onWarning(`the transport worker ended: ${String(error)}`);
      },
    });
  }

  /** Resolves when the node listens. Rejects with the worker's SynodError. */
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
