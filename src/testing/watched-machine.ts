/**
 * The machines of all replicas of a world under one eye. Whoever applies a command first says what its reply is; every other replica must give the same, now
 * and after it began again.
 */

import { isDeepStrictEqual } from 'node:util';
import type { MachineModule, MachineOptions, Reply, StateMachine } from '../api/state-machine.ts';
import type { TypedMachine } from '../machine/define-machine.ts';
import type { MachineFactory } from '../machine/load.ts';

/** Whatever was thrown. */
export interface Failure {
  cause: unknown;
}

export class WatchedMachines {
  readonly #module: MachineModule;
  readonly #invariant: ((state: unknown) => void) | undefined;
  /** By number of the command. */
  readonly #replies = new Map<number, Uint8Array>();
  /** Of the present life of each replica. */
  readonly #machines: TypedMachine[] = [];
  /** The first thing that went wrong. */
  failure: Failure | undefined;

  constructor(module: MachineModule, invariant: ((state: unknown) => void) | undefined) {
    this.#module = module;
    this.#invariant = invariant;
  }

  readonly create: MachineFactory = (options: MachineOptions): StateMachine => {
    const machine = this.#module.createMachine(options) as TypedMachine;
    this.#machines[options.replicaIndex] = machine;
    return {
      // A throw would stop the shard; here it ends the world.
      apply: (command, reply) =>
        this.#watch(() => {
          machine.apply(command, reply);
          this.#compare(command.number, reply);
          this.#invariant?.(machine.state);
        }),
      usesCalendar: machine.usesCalendar,
      query: (query, reply) => machine.query(query, reply),
      snapshot: () => machine.snapshot(),
      restore: (chunks) => this.#watch(() => machine.restore(chunks)),
    };
  };

  #watch(step: () => void): void {
    try {
      step();
    } catch (cause) {
      this.failure ??= { cause };
    }
  }

  #compare(number: number, { bytes, offset, length }: Reply): void {
    const reply = bytes.slice(offset, offset + length);
    const first = this.#replies.get(number) ?? reply;
    this.#replies.set(number, first);
    if (Buffer.compare(reply, first) !== 0) throw differs(`the reply to command ${number}`);
  }

  /** Throws where two replicas that applied the same commands are not in the same state. */
  compareStates(): void {
    const [first, ...others] = this.#machines.map((machine) => Buffer.concat([...machine.snapshot()]));
    // V8 may serialize equal values differently, so unequal images alone prove nothing.
    const isEqual = (i: number): boolean =>
      isDeepStrictEqual(this.#machines[0].state, this.#machines[i + 1].state) && this.#machines[0].state !== undefined;
    if (others.some((other, i) => first?.equals(other) === false && !isEqual(i))) throw differs('the state at the end');
  }
}

const differs = (what: string): Error =>
  new Error(`${what} differs between replicas: the machine depends on more than state and command`);
