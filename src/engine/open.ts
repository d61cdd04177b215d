/** What opening a cluster and a node have in common: group workers, their reports, who publishes their snapshots, and cleaning up where a step fails. */
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import type { GroupId } from '../base/types.ts';
import { describeNative, linuxPart, loadNative } from '../platform/addon/binding.ts';
import { NativeWaker } from '../platform/addon/memory.ts';
import { AtomicsWaker } from '../platform/memory/doorbell.ts';
import { moduleUrl } from '../platform/module-url.ts';
import { snapshotChecksum } from '../storage/snapshot/format.ts';
import { fileSnapshotReader, memorySnapshotReader, type SnapshotReader } from '../storage/snapshot/reader.ts';
import type { Engine, EngineParts } from './engine.ts';
import { SnapshotPublisher } from './workers/snapshot-publisher.ts';
import { Supervisor, type WorkerSlot } from './workers/supervisor.ts';
import { logsOfWorker, routingOf } from './workers/topology.ts';
import type { WorkerDataFactory } from './workers/worker-data.ts';

/** The parts of a handle that a cluster and a node have alike. `release`: gives the directory back; hears where the logs of each replica end. */
export function openWorkers(births: WorkerDataFactory, release: (ends: number[][]) => void): EngineParts {
  const { config, topology, homes, memory, leading } = births;
  const load = loadNative(config.native);
  const { binding } = load;
  config.logger?.info({}, describeNative(load));
  const publisher = new SnapshotPublisher(config.native);
  /** Workers none of whose groups is in doubt any more. */
  const sure = new Set<WorkerSlot>();
  // A member that is not noted as sure is in doubt again at its next start, and learns once more: no reason to end anything.
  const trust = (replica: number, warn: (text: string) => void): void => {
    try {
      homes.trust(replica);
    } catch (error) {
      warn(`replica ${replica} votes, but its directory cannot say so: ${String(error)}`);
    }
  };
  return {
    config,
    topology,
    routing: routingOf(config, homes.routesByTag),
    memory,
    clusterId: homes.clusterId,
    machine: births.machine,
    leading,
    images: (replica, group) => shelfOf(births, replica, group),
    release: () => {
      leading.end();
      void publisher.close();
      release(memory.logEnds());
    },
    makeWorkers: (engine) => {
      const workers = new Supervisor(
        memory.workers.map((row) => row.map(({ block }) => block)),
        {
          entry: moduleUrl('workers/group-worker'),
          birthData: (replica, worker) => births.of(replica, worker, (place, group) => engine.lanesOf(place, group)),
          // One kind for the whole process, because the kinds do not wake each other.
          wakerOf: (block) => (binding === undefined ? new AtomicsWaker(block) : new NativeWaker(binding, block)),
          startTimeoutMs: config.startTimeoutMs,
          // A dead worker's writes still read its memory: wait for them before anybody else writes there (S22).
          closeLog: (replica, worker) => {
            for (const log of logsOfWorker(worker, topology.logs, topology.workers)) {
              const path = homes.logDirectory(replica, log);
              if (path !== '') linuxPart(binding)?.logCloseDirectory(path);
            }
          },
          onMessage: (slot, message) => {
            if (message.kind === 'sure') {
              sure.add(slot);
              const those = [...sure].filter(({ replica, isOutdated }) => replica === slot.replica && !isOutdated);
              if (those.length === topology.workers) trust(slot.replica, (text) => engine.warn(text));
            } else if (message.kind !== 'publish') engine.onWorkerMessage(slot, message);
            else {
              const { id } = message.task;
              void publisher.publish(message.task).then((failure) => slot.post({ kind: 'published', id, failure }));
            }
          },
          onDown: (slot, error) => {
            // Its next life is in doubt again as long as the directory says so.
            sure.delete(slot);
            engine.onWorkerDown(slot, error);
          },
          onUp: (slot) => engine.onWorkerUp(slot),
          onWarning: (text) => engine.warn(text),
        },
      );
      births.lead(workers, (text) => engine.warn(text));
      return workers;
    },
  };
}

/** Files where logs are durable, shared memory elsewhere. */
function shelfOf({ homes, memory, config }: WorkerDataFactory, replica: number, group: GroupId): SnapshotReader {
  const directory = homes.snapshotDirectory(replica);
  if (directory !== '') return fileSnapshotReader(join(directory, `group-${group}`));
  const images = memory.imagesOf(replica, group);
  return memorySnapshotReader(images, homes.clusterId, group, snapshotChecksum(loadNative(config.native).binding));
}

/** Makes a handle and starts it; what fails leaves no thread behind and gives the directory back. `join`: what is left to do once its workers run. */
export async function openHandle<Handle extends Engine>(
  directory: { settle(short: readonly number[]): void; release(): void },
  make: () => Handle,
  join: (handle: Handle) => Promise<void>,
): Promise<Handle> {
  let handle: Handle;
  try {
    handle = make();
  } catch (error) {
    directory.release();
    throw error;
  }
  try {
    await handle.begin((short) => directory.settle(short));
    await join(handle);
    return handle;
  } catch (error) {
    await handle.close();
    throw error;
  }
}

/** The usual one is eleven times as much. */
const INTERRUPT_BUDGET = 6000;
/** From this V8 on another compiler comes first, whose budgets have other names. */
const V8_WITH_MAGLEV = 12;

/**
 * Lets V8 compile sooner what runs often: the first thousand lone commands spend most of their time in code that is not compiled yet.
 * It holds for the whole process, and for isolates that begin from now on.
 */
export function compileEarly(v8 = process.versions.v8, setFlag = setFlagsFromString): void {
  if (Number.parseInt(v8, 10) < V8_WITH_MAGLEV) setFlag(`--interrupt-budget=${INTERRUPT_BUDGET}`);
}
