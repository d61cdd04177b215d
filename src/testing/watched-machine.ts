/**
 * Observes the machines of all replicas in a simulation. The first replica to apply a command sets the expected reply,
 * and every other replica must give the same one, also after a restart.
 */

import { isDeepStrictEqual } from 'node:util';
import type { MachineIdentity } from '../api/machine-identity.ts';
import type { MachineModule, MachineOptions, Reply, StateMachine } from '../api/state-machine.ts';
import { TYPED_REJECTED } from '../api/typed-protocol.ts';
import type { Machine, TypedMachine } from '../machine/define-machine.ts';
import { KvSidecar } from '../machine/kv/sidecar.ts';
import type { MachineFactory } from '../machine/load.ts';
import { checkExport } from './check-export.ts';

type AnyMachine = Machine<unknown, unknown, unknown>;

/** Wraps a thrown value, which may itself be undefined. */
export interface Failure {
  cause: unknown;
}

/** The simulated wall-clock time at which every simulation run begins. */
const START_MS = Date.UTC(2030, 0, 1);

export class WatchedMachines {
  readonly #module: MachineModule;
  readonly #invariant: ((state: unknown) => unknown) | undefined;
  /** The expected replies by request number. */
  readonly #replies = new Map<number, { reply: Uint8Array; version: number }>();
  /** The machine instance that each replica created at its most recent start. */
  readonly #machines: { machine: StateMachine; own: TypedMachine }[] = [];
  /**
   * Maps each replica that has not been upgraded yet to the previous version of the machine, which it loads when it
   * starts.
   */
  readonly previous = new Map<number, MachineModule>();
  /** The first failure of the simulation run. */
  failure: Failure | undefined;

  constructor(module: MachineModule, invariant: ((state: unknown) => unknown) | undefined) {
    this.#module = module;
    this.#invariant = invariant;
  }

  readonly create: MachineFactory = (options: MachineOptions): StateMachine => {
    const module = this.previous.get(options.replicaIndex) ?? this.#module;
    const own = module.createMachine(options) as TypedMachine;
    const machine = 'attachStore' in own ? new KvSidecar(own as StateMachine, options) : (own as StateMachine);
    // Make a snapshot throw if it cannot preserve the whole state. `compareStates` takes a snapshot, so the run then
    // fails.
    if (own.plainState !== undefined) own.plainState.mustBeExact = true;
    this.#machines[options.replicaIndex] = { machine, own };
    return {
      // Catch errors from the machine and record them as the failure of the simulation run. Otherwise they would only
      // stop the shard.
      apply: (command, reply) =>
        this.#watch(() => {
          // Derive the calendar time from log time, because the leader's real clock would make a run impossible to
          // reproduce from its seed.
          command.calendarMs = START_MS + command.logTimeMs;
          machine.apply(command, reply);
          this.#compare(command.number, reply, declaredBy(module).version);
          // Check the invariant only after the shard has switched to the new machine version, because it is written for
          // that version's state.
          const isCurrent = (command.version ?? 0) === declaredBy(this.#module).version;
          if (isCurrent && this.#invariant?.(own.state) === false) throw new Error('The invariant returned false.');
        }),
      declared: declaredBy(module),
      usesCalendar: own.usesCalendar,
      migrate: (...versions) => this.#watch(() => machine.migrate?.(...versions)),
      elapse: (logTimeMs) => machine.elapse?.(logTimeMs),
      query: (query, reply) => machine.query(query, reply),
      snapshot: () => machine.snapshot(),
      restore: (chunks) => this.#watch(() => void [...(machine.restore(chunks) ?? [])]),
    };
  };

  #watch(step: () => void): void {
    try {
      step();
    } catch (cause) {
      this.failure ??= { cause };
    }
  }

  /**
   * Throws if a reply differs from the first reply that any replica gave to the same command. `version` is the machine
   * version that the replying replica has loaded.
   */
  #compare(number: number, { bytes, offset, length }: Reply, version: number): void {
    const reply = bytes.slice(offset, offset + length);
    const first = this.#replies.get(number) ?? { reply, version };
    this.#replies.set(number, first);
    if (Buffer.compare(reply, first.reply) === 0) return;
    const [one, other] = [first.reply, reply].map((text) =>
      JSON.stringify(new TextDecoder().decode(text.slice(1, 200))),
    );
    if (version === first.version) throw differs(`the reply to command ${number}`, ` (${one} and ${other})`);
    throw new Error(
      `The reply to command ${number} differs between version ${first.version} (${one}) and version ${version} (${other}). Keep the old rules until context.version changes.`,
    );
  }

  /** The number of commands that a store-backed machine rejected by throwing. */
  get rejected(): number {
    return [...this.#replies.values()].filter(({ reply }) => reply[0] === TYPED_REJECTED).length;
  }

  /** Throws if two replicas that applied the same commands have different states. */
  compareStates(): void {
    const [first, ...others] = this.#machines.map(({ machine, own }) => ({
      image: Buffer.concat(Array.from(machine.snapshot(), (chunk) => chunk.slice())),
      state: machine === own ? own.state : undefined,
    }));
    for (const { image, state } of others) {
      // Fall back to a deep comparison if the snapshot bytes differ. Equal states can serialize differently when they
      // share object references differently.
      const isEqual = first.image.equals(image) || (state !== undefined && isDeepStrictEqual(first.state, state));
      if (!isEqual) throw differs('the state at the end');
    }
    if (first.state !== undefined) checkExport((this.#module as AnyMachine).definition, first.state);
  }
}

function declaredBy(module: MachineModule & { definition?: { name?: string; version?: number } }): MachineIdentity {
  return { kind: 'user', name: module.definition?.name, version: module.definition?.version ?? 0 };
}

const differs = (what: string, values = ''): Error =>
  new Error(`${what} differs between replicas${values}: the machine depends on more than state and command`);
