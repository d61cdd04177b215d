/** A nondeterministic machine: its replies depend on the replica's index. */
import type { MachineOptions, StateMachine } from '../../../src/api/state-machine.ts';

export function createMachine({ replicaIndex }: MachineOptions): StateMachine {
  return {
    apply(_command, reply) {
      reply.words[reply.offset >> 2] = replicaIndex;
      reply.length = 4;
    },
    query() {},
    snapshot: () => [],
    restore() {},
  };
}
