/**
 * The handle of an application thread other than the one that opened the engine. It exchanges commands and replies
 * directly with the workers through its own lanes in shared memory. The thread that opened the engine is told only when
 * a lane opens or closes.
 */
import { MessagePort } from 'node:worker_threads';
import { shardOf } from '../api/routing.ts';
import { Dispatcher, type WorkerView } from '../coordinator/calls/dispatcher.ts';
import { closed } from '../coordinator/calls/errors.ts';
import { growthTest } from '../coordinator/calls/state-full.ts';
import type { FromThread, ThreadInit, ToThread } from '../coordinator/calls/thread-ports.ts';
import { invalidOption } from '../coordinator/calls/validate.ts';
import { workerOfGroup } from '../coordinator/workers/topology.ts';
import { definitionOf } from '../machine/hosting/load.ts';
import { loadNative } from '../platform/addon/binding.ts';
import { NativeWaker } from '../platform/addon/memory.ts';
import { AtomicsWaker, Doorbell } from '../rings/doorbell.ts';
import {
  CLIENT_CLOSING_WORD,
  DOORBELL_WORDS,
  WORKER_DOORBELL_WORD,
  WORKER_OWNER_WORD,
  WORKER_READY_WORD,
} from '../rings/layout.ts';
import type { CallerDefinition } from '../wire/typed-protocol.ts';
import { Handle } from './handle.ts';
import { type Opened, typedHandle } from './typed-handle.ts';

/**
 * The handle that `openPort` opens in a worker thread. Its calls go directly to the engine's workers.
 *
 * @category Advanced
 */
export class ThreadHandle extends Handle {
  /** The name, path or URL of the state machine. */
  readonly machine: string;
  /** @internal */
  readonly code: ThreadInit['code'];
  /** @internal */
  readonly machineOptions: unknown;
  readonly #port: MessagePort;
  readonly #isKvBeside: boolean;
  #switches = 0;

  /** @internal */
  constructor(port: MessagePort, init: ThreadInit) {
    super(dispatcherOf(port, init));
    this.machine = init.config.machine;
    this.code = init.code;
    this.machineOptions = init.machineOptions;
    this.#isKvBeside = init.routing.isKvBeside === true;
    this.#port = port;
    port.on('message', (message: ToThread) => {
      if (message.kind === 'restart') this.calls.onRestart(message.replica, message.worker);
      else if (message.kind === 'pause') this.calls.retire();
      else if (message.kind === 'evict') this.calls.evict();
      else if (message.kind === 'resume') this.#onResume(message);
      else if (message.kind === 'switch') this.#switches += 1;
      else if (message.kind === 'close') void this.close();
    });
    port.on('close', () => void this.close());
  }

  /** @internal */
  override deployment(): number {
    return this.#switches;
  }

  #onResume(init: ThreadInit): void {
    if (this.isClosing) return;
    const retired = this.calls;
    void retired.completionLoop.stop();
    this.#port.postMessage({ kind: 'resumed' } satisfies FromThread);
    const calls = dispatcherOf(this.#port, init);
    calls.router.mayGrow = retired.router.mayGrow;
    this.useDispatcher(calls, init.routing);
  }

  /** @internal */
  useDefinition(definition: unknown): void {
    this.calls.router.mayGrow = growthTest(this.#isKvBeside, definition as CallerDefinition | undefined);
  }

  /** @internal */
  protected override async leave(deadline: number): Promise<void> {
    await this.calls.close(deadline);
    await this.calls.completionLoop.stop();
    this.#port.close();
  }
}

/** Creates and starts a dispatcher whose lanes the coordinator learns through `port`. */
function dispatcherOf(port: MessagePort, init: ThreadInit): Dispatcher {
  const { routing, topology } = init;
  const doorbell = new SharedArrayBuffer(4 * DOORBELL_WORDS);
  const { binding } = loadNative(init.config.native);
  const workers = init.blocks.map((block) =>
    workerView(block, binding === undefined ? new AtomicsWaker(block) : new NativeWaker(binding, block)),
  );
  const post = (message: FromThread): void => port.postMessage(message);
  const calls = new Dispatcher(
    { ...init, config: { ...init.config, logger: undefined }, clientDoorbell: doorbell },
    {
      routing: () => routing,
      shardOf: (key) => shardOf(key, routing),
      slot: (replica, group) => workers[replica * topology.workers + workerOfGroup(group, topology)],
      announceLane: (lane, isKept) => {
        const lanes = lane.rings.map((_, replica) => ({ ...lane.dataFor(replica), doorbell }));
        post({ kind: 'lane', lanes, isKept });
      },
      withdrawLane: (laneId) => post({ kind: 'closeLane', laneId }),
      onRefused: (shard, count, bottleneck) => post({ kind: 'refused', shard, count, bottleneck }),
    },
  );
  calls.router.isInOtherThread = true;
  calls.completionLoop.start();
  return calls;
}

/** Returns a view of a worker whose properties read the worker's shared-memory control block. */
function workerView(block: SharedArrayBuffer, waker: AtomicsWaker | NativeWaker): WorkerView {
  const words = new Int32Array(block);
  return {
    words,
    doorbell: new Doorbell(block, WORKER_DOORBELL_WORD, waker),
    get epoch() {
      return Atomics.load(words, WORKER_OWNER_WORD);
    },
    get isUp() {
      return Atomics.load(words, WORKER_READY_WORD) === 1 && Atomics.load(words, WORKER_OWNER_WORD) !== 0;
    },
  };
}

function isClosed({ changeCounter }: ThreadInit): boolean {
  return changeCounter !== undefined && Atomics.load(new Int32Array(changeCounter), CLIENT_CLOSING_WORD) === 1;
}

const used = new WeakSet<MessagePort>();

/**
 * Opens a handle in this thread on a cluster or node that another thread opened. It has the same calls, and its own
 * lanes. Close it when you are done, because it keeps the thread alive. Closing the cluster or node closes it too.
 *
 * @category Advanced
 * @param port The result of `port()` of the cluster or node, transferred to this thread. A port can be opened once.
 * @throws {SynodError} `ERR_SYNOD_CONFIG`: `port` is not a `MessagePort`, or has already been opened.
 * @throws {SynodError} `ERR_SYNOD_CLOSED`: the cluster or node has closed.
 */
export async function openPort<M = unknown>(port: MessagePort): Promise<Opened<ThreadHandle, M>> {
  if (!(port instanceof MessagePort)) throw invalidOption('port', port, 'the result of `port()` on a cluster or node');
  if (used.has(port)) throw invalidOption('port', port, 'an unused port (call `port()` once per handle)');
  used.add(port);
  const handle = await new Promise<ThreadHandle>((resolve, reject) => {
    port.once('close', () => reject(closed()));
    // The handle is created synchronously, so that its message listener is installed before the port delivers the next
    // message.
    port.once('message', (message: ToThread) => {
      if (message.kind !== 'birth' || isClosed(message)) reject(closed());
      else resolve((async () => new ThreadHandle(port, message))());
    });
  });
  const definition = await definitionOf(handle.machine, handle.code).catch(async (error) => {
    await handle.close();
    throw error;
  });
  handle.useDefinition(definition);
  const { machine: name, machineOptions, code } = handle;
  return typedHandle(handle, definition, { name, machineOptions, code }) as Opened<ThreadHandle, M>;
}
