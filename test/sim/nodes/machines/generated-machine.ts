/** The machine of `promises/`, whose commands carry generated handlers. */
import type { MachineOptions } from '../../../../src/api/state-machine.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { BorrowedSources } from '../../../../src/machine/environment/determinism.ts';
import { createHandlers } from '../promises/handlers.ts';

/** The warnings of all replicas, which real workers would pass to their nodes' logs. */
export const warnings = new Set<string>();

/** A simulated worker shares the test's thread, where a machine cannot warn, and callers' errors quote its bugs. */
class WorkerSources extends BorrowedSources {
  override noteBug(): void {}
}

const machine = defineMachine({ name: 'generated', version: 1, state: 'store', ...createHandlers(refusal) } as never);

export const withWarnings = (machine: { createMachine(options: MachineOptions): unknown }): object => ({
  ...machine,
  createMachine: (options: MachineOptions): unknown =>
    new WorkerSources(undefined, (text) => void warnings.add(text)).lendTo(() => machine.createMachine(options)),
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default withWarnings(machine);
