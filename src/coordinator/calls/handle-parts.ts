/** What a thread needs in order to call the workers. */
import type { Routing } from '../../api/routing.ts';
import type { EngineConfig } from '../../config/types.ts';
import type { Topology } from '../workers/topology.ts';

export interface HandleParts {
  config: EngineConfig;
  topology: Topology;
  routing: Routing;
  /** The shared-memory status of each local replica, indexed by replica and then by group. */
  status: readonly (readonly SharedArrayBuffer[])[];
  /** The shared memory through which workers wake this thread when they have replies for it. */
  clientDoorbell: SharedArrayBuffer;
  /** True if the workers run on this thread, and so can wake it by a function call. */
  runsWorkers?: boolean | undefined;
  /**
   * Shared memory with a counter that workers increment whenever they change a replica's status. Without this counter,
   * every poll must read the status of all groups.
   */
  changeCounter?: SharedArrayBuffer | undefined;
  /**
   * Shared memory with the last id given to a lane and the number of open lanes per
   * group. The first handle allocates this memory, and the handles of other threads reuse it.
   */
  laneCounts?: SharedArrayBuffer;
}
