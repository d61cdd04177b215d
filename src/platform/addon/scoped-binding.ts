/**
 * Tracks what one task opens through the addon. A thread's exit frees those things, but a task that shares its thread
 * must free them itself, or every restart would keep a copy of the state.
 */
import type { NativeBinding, NativeMachineState } from './binding.ts';

export class BindingScope {
  /** The binding that the task must use. */
  readonly binding: NativeBinding;
  readonly #addon: NativeBinding;
  readonly #machines: NativeMachineState[] = [];
  readonly #attached = new Set<number>();

  constructor(addon: NativeBinding) {
    this.#addon = addon;
    this.binding = {
      ...addon,
      attach: (...args) => {
        const id = addon.attach(...args);
        // Memory that its caller keeps alive is not held by the addon, so it need not be detached.
        if (id >= 0 && args[1] !== true) this.#attached.add(id);
        return id;
      },
      detach: (id) => {
        this.#attached.delete(id);
        addon.detach(id);
      },
      machineOpen: (...args) => {
        const machine = addon.machineOpen(...args);
        if (typeof machine !== 'string') this.#machines.push(machine);
        return machine;
      },
    };
  }

  /** Frees the machines and detaches the memory. The task must not call the addon afterwards. */
  release(): void {
    for (const machine of this.#machines.splice(0)) this.#addon.machineClose(machine);
    for (const id of this.#attached) this.binding.detach(id);
  }
}
