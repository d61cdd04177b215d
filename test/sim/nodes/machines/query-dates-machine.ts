/** Tickets that callers write through `kv`, and queries that reach one of them in each possible way. */
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';

const ticket = defineMachine({
  state: 'store',
  apply: {},
  query: (state) => state.get('seat') !== undefined,
  indexes: { seats: { of: 'seat', by: (seat: number) => [seat] } },
});

/** Each query tells whether the ticket `dated` exists. It has the seat 1, and a permanent ticket has the seat 2. */
const usher = defineMachine({
  state: 'store',
  apply: {},
  query: {
    read: (_state, _query, { read }): boolean => read('ticket:dated', null),
    list: (_state, _query, { index }) => index('seats').list([1]).length > 0,
  },
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({
  name: 'tickets',
  version: 1,
  transactions: true,
  kinds: { 'ticket:': ticket, usher },
});
