/**
 * Replaces the parts of Node.js through which Synod reaches the outside: files, sockets, threads, clocks and random
 * numbers. The production code from `openNode` down then runs unchanged, in one thread and in virtual time.
 */
import crypto from 'node:crypto';
import fs from 'node:fs';
import http from 'node:http';
import { createRequire, syncBuiltinESMExports } from 'node:module';
import net from 'node:net';
import callbackTimers from 'node:timers';
import timers from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import v8 from 'node:v8';
import vm from 'node:vm';
import workerThreads from 'node:worker_threads';
import zlib from 'node:zlib';
import { lookupListeners } from '../../../../src/api/net/name-lookup.ts';
import { LOG_SEGMENT_BYTES, RING_BYTES_MIN } from '../../../../src/base/limits.ts';
import type { Prng } from '../../../../src/base/prng.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { collectGarbage } from '../../../../src/platform/memory/gc-pressure.ts';
import { RING_DATA_BYTES } from '../../../../src/rings/layout.ts';
import { slowDiskHooks } from '../episodes/slow-disks.ts';
import { coldDiskHooks } from '../harness/cold-disks.ts';
import { costHooks } from '../harness/costs.ts';
import { ReplicaOracle } from '../harness/replicas.ts';
import { noticeHooks } from '../workloads/notice-workload.ts';
import { standingHooks } from '../workloads/standing-hooks.ts';
import { ROOT } from './disk.ts';
import { FIRST_DESCRIPTOR, FileCalls } from './file-calls.ts';
import { Network, SimServer, simulateListener } from './network.ts';
import { VOLUME, VOLUME_CALLS, VOLUME_DESCRIPTOR } from './shared-volume.ts';
import { SimBroadcastChannel, SimPool, SimPort, Waits } from './threads.ts';
import { showToolSources } from './tool-sources.ts';
import { type Process, SHORT_INTERVAL_MS, Timer, type World } from './world.ts';

/** The wall-clock time at which every run starts. */
const START_MS = Date.UTC(2030, 0, 1);

/** No run changes the files of this folder, which hold the user machine and what it imports. */
const BUILD = fileURLToPath(new URL('../../../..', import.meta.url));
/** Only `countShared` makes a plain ArrayBuffer of this size. */
const BALLAST_BYTES = 1 << 16;

type Call = (...args: unknown[]) => unknown;

/** The simulated machine of one run. */
interface Run {
  world: World;
  network: Network;
  files: Record<string, Call>;
  waits: Waits;
  uuids: Prng;
  /** The targets of weak references live exactly as long as the run, which must not depend on garbage collections. */
  kept: object[];
}

/** `lent` holds the shared buffers of each process, and `spare` those of processes that have ended, by size. */
const lent = new Map<Process, SharedArrayBuffer[]>();
const spare = new Map<number, SharedArrayBuffer[]>();

function reclaim(hasEnded: (process: Process) => boolean): void {
  for (const [process, buffers] of lent) {
    if (!hasEnded(process)) continue;
    for (const buffer of buffers) spare.get(buffer.byteLength)?.push(buffer);
    lent.delete(process);
  }
}

/** V8 does not count shared buffers when it decides to collect garbage, so they would pile up over many runs. */
const RUNS_PER_COLLECTION = 16;
let runs = 0;
/** True during a run. The collections that its nodes ask for would take a quarter of the time, and change nothing. */
let skipsCollections = false;

function forgetRun(): void {
  ReplicaOracle.current = undefined;
  showToolSources(true);
  // A tool that was killed has left its own `Date` in place. Installing another one removes it.
  installEnvironment(undefined)();
}

export class System {
  readonly #undo: (() => void)[] = [];
  readonly #attached = new Set<number>();
  #run = undefined as unknown as Run;

  /**
   * Takes effect at once, and lasts until `restore`. One system serves many runs, because replacing a global makes V8
   * discard its optimized code.
   */
  constructor() {
    this.#trackAddon();
    this.#replaceClocks();
    this.#replaceRandomness();
    this.#replaceFiles();
    this.#serveArchive();
    this.#replaceThreads();
    this.#replaceMemory();
    this.#replace(net, {
      connect: (target: { port: number }) => this.#run.network.connect(target),
      createServer: (...args: unknown[]) => new SimServer(this.#run.network, args.at(-1) as () => void),
    });
    const { createServer } = http;
    this.#replace(http, {
      createServer: (options: http.ServerOptions) => simulateListener(createServer(options), this.#run.network),
    });
    this.#replace(http.Agent.prototype, {
      createConnection: (target: { port: string }) => {
        const socket = this.#run.network.connect(target);
        this.#run.network.httpSockets.add(socket);
        return socket;
      },
    });
    for (const [prototype, methods] of ReplicaOracle.hooks()) this.#replace(prototype, methods);
    for (const [prototype, methods] of noticeHooks(() => this.#run.world)) this.#replace(prototype, methods);
    for (const [prototype, methods] of standingHooks(() => this.#run.world)) this.#replace(prototype, methods);
    for (const [target, methods] of costHooks(() => this.#run.world)) this.#replace(target, methods);
    for (const [target, methods] of coldDiskHooks(() => this.#run.world)) this.#replace(target, methods);
    this.#replace(...slowDiskHooks(() => this.#run.world));
    const onError = (error: unknown): void => this.#run.world.onError(error);
    for (const event of ['uncaughtException', 'unhandledRejection']) {
      process.on(event, onError);
      this.#undo.push(() => process.off(event, onError));
    }
    syncBuiltinESMExports();
  }

  /** Starts a run, and returns its network. Nothing of the previous run may execute afterwards. */
  begin(world: World): Network {
    this.#release();
    reclaim(() => true);
    runs += 1;
    if (runs % RUNS_PER_COLLECTION === 0) collectGarbage();
    skipsCollections = true;
    forgetRun();
    const files = new FileCalls(world) as unknown as Run['files'];
    const uuids = world.prng.fork('uuids');
    this.#run = { world, files, uuids, network: new Network(world), waits: new Waits(world), kept: [] };
    return this.#run.network;
  }

  restore(): void {
    this.#release();
    forgetRun();
    for (const undo of this.#undo.splice(0).reverse()) undo();
    syncBuiltinESMExports();
  }

  /** Frees what the exit of a real process would free. */
  #release(): void {
    skipsCollections = false;
    this.#run?.network.release();
    this.#run?.kept.splice(0);
    // A killed node is still listed, and would keep its whole run in the heap for every later collection to mark.
    lookupListeners.clear();
    for (const id of this.#attached) loadNative('auto').binding?.detach(id);
  }

  /** The offline tools use the addon whatever the settings are, and it keeps their buffers alive. */
  #trackAddon(): void {
    const { binding } = loadNative('auto');
    if (binding === undefined) return;
    const { attach, detach } = binding;
    this.#replace(binding, {
      attach: (...args: Parameters<typeof attach>) => {
        const id = attach(...args);
        if (id >= 0 && args[1] !== true) this.#attached.add(id);
        return id;
      },
      detach: (id: number) => this.#attached.delete(id) && detach(id),
    });
  }

  #replace(target: object, values: Record<string, unknown>): void {
    for (const [name, value] of Object.entries(values)) {
      const before = Object.getOwnPropertyDescriptor(target, name);
      Object.defineProperty(target, name, { value, configurable: true, writable: true });
      this.#undo.push(() =>
        before === undefined ? Reflect.deleteProperty(target, name) : Object.defineProperty(target, name, before),
      );
    }
  }

  #replaceClocks(): void {
    const timer = (ms: number, repeats: boolean, callback: Call, args: unknown[] = []): Timer =>
      new Timer(this.#run.world, ms, repeats, () => callback(...args));
    const clear = (started?: Timer): void => started?.close();
    const after = (ms: number): Promise<unknown> => new Promise((resolve) => timer(ms, false, resolve));
    const replacements = {
      setTimeout: (callback: Call, ms = 1, ...args: unknown[]) => timer(Math.max(1, ms), false, callback, args),
      setInterval: (callback: Call, ms = 1, ...args: unknown[]) =>
        timer(ms < SHORT_INTERVAL_MS ? Math.max(this.#run.world.shortIntervalMs, ms) : ms, true, callback, args),
      setImmediate: (callback: Call, ...args: unknown[]) => timer(0, false, callback, args),
      clearTimeout: clear,
      clearInterval: clear,
      clearImmediate: clear,
    };
    // The bundled modules take their timers from `node:timers` (platform/real-timers).
    for (const target of [globalThis, callbackTimers]) this.#replace(target, replacements);
    this.#replace(timers, { setTimeout: (ms = 1) => after(Math.max(1, ms)), setImmediate: () => after(0) });
    this.#replace(AbortSignal, {
      timeout: (ms: number) => {
        const controller = new AbortController();
        timer(ms, false, () => controller.abort(new DOMException('The time is over', 'TimeoutError'))).unref();
        return controller.signal;
      },
    });
    // Only the costs of a machine let time pass within a step, and they stand for computing.
    const threadCpuUsage = (): NodeJS.CpuUsage => ({ user: 1000 * this.#run.world.now, system: 0 });
    this.#replace(process, { cpuUsage: () => ({ user: 0, system: 0 }), threadCpuUsage });
    this.#replace(performance, { now: () => this.#run.world.now });
    const wallMs = ({ now, wallStepMs, skewsMs, current }: World): number =>
      Math.floor(START_MS + now + wallStepMs + (skewsMs.get(current.process.host) ?? 0));
    this.#replace(Date, { now: () => wallMs(this.#run.world) });
  }

  #replaceRandomness(): void {
    const random = (): number => this.#run.world.prng.float();
    this.#replace(Math, { random });
    this.#replace(crypto, {
      randomBytes: (size: number) => Buffer.from(Array.from({ length: size }, () => Math.floor(256 * random()))),
      randomInt: (low: number, high?: number) =>
        high === undefined ? Math.floor(random() * low) : low + Math.floor(random() * (high - low)),
    });
    // Leases, jobs and waiters get their keys, and so their shards, from these.
    const digits = (count: number): string =>
      Array.from({ length: count }, () => this.#run.uuids.range(0, 16).toString(16)).join('');
    this.#replace(globalThis.crypto, { randomUUID: () => [8, 4, 4, 4, 12].map(digits).join('-') });
  }

  /** Calls for other paths, such as those of the module loader, reach the real file system. */
  #replaceFiles(): void {
    const isSimulated = (file: unknown): boolean =>
      typeof file === 'number' ? file >= FIRST_DESCRIPTOR : typeof file === 'string' && file.startsWith(ROOT);
    for (const name of Object.getOwnPropertyNames(FileCalls.prototype).filter((name) => name !== 'constructor')) {
      const target = (name.endsWith('Sync') || name === 'fsync' ? fs : fs.promises) as unknown as Record<string, Call>;
      const real = target[name];
      const call: Call = (...args) => (isSimulated(args[0]) ? this.#run.files[name](...args) : real(...args));
      this.#replace(target, { [name]: Object.assign(call, real) });
    }
    // Every worker checks that the machine's code is unchanged.
    for (const name of ['readFileSync', 'realpathSync', 'statSync'] as const) {
      const [real, results] = [fs[name] as Call, new Map<string, unknown>()];
      const call: Call = (...args) => {
        const [path] = args;
        if (args.length > 1 || typeof path !== 'string' || !path.startsWith(BUILD)) return real(...args);
        if (!results.has(path)) results.set(path, real(path));
        return results.get(path);
      };
      this.#replace(fs, { [name]: Object.assign(call, real) });
    }
  }

  /** The archive needs the shared volume, compression that ends within an event, and a temporary folder for its reader. */
  #serveArchive(): void {
    for (const name of VOLUME_CALLS) {
      const other = fs.promises[name] as Call;
      const call: Call = (...args) =>
        String(args[0]).startsWith(VOLUME)
          ? (this.#run.world.volume as Record<string, Call>)[name](...args)
          : other(...args);
      this.#replace(fs.promises, { [name]: call });
    }
    const { fsync, mkdtempSync } = fs;
    this.#replace(fs, {
      fsync: (descriptor: number, done: fs.NoParamCallback) =>
        descriptor === VOLUME_DESCRIPTOR ? done(null) : fsync(descriptor, done),
      mkdtempSync: (prefix: string) =>
        prefix.endsWith('synod-archive-')
          ? fs.mkdirSync(`${ROOT}/temporary-${this.#run.world.events}`, { recursive: true })
          : mkdtempSync(prefix),
    });
    const atOnce =
      (convert: typeof zlib.zstdCompressSync) => (bytes: Uint8Array, options: zlib.ZstdOptions, done: Call) =>
        done(null, convert(bytes, { ...options, chunkSize: zlib.constants.Z_DEFAULT_CHUNK }));
    this.#replace(zlib, {
      zstdCompress: atOnce(zlib.zstdCompressSync),
      zstdDecompress: atOnce(zlib.zstdDecompressSync),
    });
  }

  #replaceThreads(): void {
    const run = (): Run => this.#run;
    const { load, store } = Atomics;
    this.#replace(Atomics, {
      // One thread needs no barriers, and V8 inlines these.
      load: (words: Int32Array, word: number) => words[word] ?? load(words, word),
      store(words: Int32Array, word: number, value: number) {
        if (words[word] === undefined) return store(words, word, value);
        words[word] = value;
        return value;
      },
      waitAsync: (...args: Parameters<Waits['waitAsync']>) => run().waits.waitAsync(...args),
      notify: (words: Int32Array, word: number) => run().waits.notify(words, word),
    });
    const { receiveMessageOnPort } = workerThreads;
    this.#replace(workerThreads, {
      // The channel for the causes of bugs is a real one. It changes no reply.
      receiveMessageOnPort: (port: SimPort | workerThreads.MessagePort) =>
        port instanceof SimPort ? port.receive() : receiveMessageOnPort(port),
      BroadcastChannel: class extends SimBroadcastChannel {
        constructor(name: string) {
          super(run().world, name);
        }
      },
      MessageChannel: class {
        readonly port1 = new SimPort(run().world);
        readonly port2 = new SimPort(run().world);

        constructor() {
          this.port1.peer = this.port2;
          this.port2.peer = this.port1;
        }
      },
    });
    this.#replace(createRequire(import.meta.url)('piscina') as object, {
      Piscina: class extends SimPool {
        constructor({
          filename,
          concurrentTasksPerWorker = 1,
        }: { filename: string; concurrentTasksPerWorker?: number }) {
          super(run().world, run().waits, filename, concurrentTasksPerWorker > 1);
        }
      },
    });
  }

  /** WAL buffers and rings are reused, because allocating them would take a quarter of the time. */
  #replaceMemory(): void {
    const RealBuffer = SharedArrayBuffer;
    const borrow = (bytes: number): SharedArrayBuffer => {
      const { process } = this.#run.world.current;
      reclaim((other) => other !== process && other.main.isDead);
      const spares = spare.get(bytes) ?? [];
      const buffer = spares.pop() ?? new RealBuffer(bytes);
      spare.set(bytes, spares);
      lent.set(process, [...(lent.get(process) ?? []), buffer]);
      return buffer;
    };
    function allocate(bytes: number, options?: { maxByteLength: number }): SharedArrayBuffer {
      // No simulated device needs alignment, and V8 accesses growable buffers more slowly.
      if (options?.maxByteLength === bytes) return bytes === LOG_SEGMENT_BYTES ? borrow(bytes) : new RealBuffer(bytes);
      if (options !== undefined) return new RealBuffer(bytes, options);
      const capacity = bytes - RING_DATA_BYTES;
      if (capacity < RING_BYTES_MIN || !Number.isInteger(Math.log2(capacity))) return new RealBuffer(bytes);
      const ring = borrow(bytes);
      // Only the head and the tail of an empty ring must be zero.
      new Uint8Array(ring, 0, RING_DATA_BYTES).fill(0);
      return ring;
    }
    allocate.prototype = RealBuffer.prototype;
    this.#replace(globalThis, { SharedArrayBuffer: allocate });
    const keep = (_Real: WeakRefConstructor, [target]: object[]): object => {
      const { kept } = this.#run;
      return { deref: kept.at.bind(kept, kept.push(target) - 1) };
    };
    this.#replace(globalThis, { WeakRef: new Proxy(WeakRef, { construct: keep }) });
    // An empty ballast and a large heap keep platform/memory/gc-pressure.ts from causing several collections per run.
    const construct = (Real: ArrayBufferConstructor, [bytes]: number[]) => new Real(bytes < BALLAST_BYTES ? bytes : 0);
    this.#replace(globalThis, { ArrayBuffer: new Proxy(ArrayBuffer, { construct }) });
    this.#replace(v8, { getHeapStatistics: () => ({ used_heap_size: Infinity }) });
    const { runInNewContext } = vm;
    const guard = (gc: () => void) => (): void => (skipsCollections ? undefined : gc());
    this.#replace(vm, {
      runInNewContext: (...args: Parameters<typeof runInNewContext>) =>
        args[0] === 'gc' ? guard(runInNewContext('gc')) : runInNewContext(...args),
    });
  }
}
