/** The machine of `promises/`, whose commands carry generated handlers. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { createHandlers } from '../promises/handlers.ts';

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine({ name: 'generated', version: 1, state: 'store', ...createHandlers(refusal) } as never);
