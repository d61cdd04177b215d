/** A counter that throws on a command with the byte 13. That stops one shard and leaves the others running. */
import type { StateMachine } from '../../../src/api/state-machine.ts';

const UNLUCKY = 13;

export function createMachine(): StateMachine {
  let count = 0;
  return {
    apply(command, reply) {
      if (command.bytes[command.offset] === UNLUCKY) throw new Error('thirteen');
      count += 1;
      reply.words[reply.offset >> 2] = count;
      reply.length = 4;
    },
    query(_query, reply) {
      reply.words[reply.offset >> 2] = count;
      reply.length = 4;
    },
    snapshot: () => [],
    restore() {},
  };
}
