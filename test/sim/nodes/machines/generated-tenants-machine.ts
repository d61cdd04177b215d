/** The machine of `promises/`, with a partition for each routing key. */
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import { createHandlers } from '../promises/handlers.ts';
import { inPartitions } from '../promises/tenant-keys.ts';
import { withWarnings } from './generated-machine.ts';

const kinds = { '': defineMachine({ state: 'store', ...inPartitions(createHandlers(refusal)) } as never) };

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default withWarnings(
  combineMachines({ name: 'generated', version: 1, transactions: 'partitioned', kinds } as never),
);
