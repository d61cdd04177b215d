/** A machine that throws in one shard of one replica on demand, as it would after a failed allocation. */
import type { MachineOptions, StateMachine } from '../../../../src/api/state-machine.ts';

/** The shard and member index at which `apply` throws. */
export const trouble = { groupId: -1, replicaIndex: -1 };

export function createMachine({ groupId, replicaIndex }: MachineOptions): StateMachine {
  return {
    apply(_command, reply) {
      if (groupId === trouble.groupId && replicaIndex === trouble.replicaIndex) throw new Error('local trouble');
      reply.length = 0;
    },
    query(_query, reply) {
      reply.length = 0;
    },
    snapshot: () => [],
    restore() {},
  };
}
