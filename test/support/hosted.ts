/** Lets a test give a bare machine to a replica, without the sidecar and its stamps. */

import type { StateMachine } from '../../src/api/state-machine.ts';
import type { HostedMachine } from '../../src/machine/hosted-machine.ts';

/** Adds the members that `machine` lacks, in place. */
export function hosted<Machine extends StateMachine>(machine: Machine): Machine & HostedMachine {
  machine.dueMs ??= () => Number.POSITIVE_INFINITY;
  machine.elapse ??= () => {};
  machine.memoryShare ??= () => 0;
  machine.snapshotBytesKept ??= () => 0;
  (machine as Partial<HostedMachine>).useLatestStore ??= () => {};
  return machine as Machine & HostedMachine;
}
