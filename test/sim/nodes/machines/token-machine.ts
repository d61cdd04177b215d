/**
 * A store-backed machine whose keys pass tokens around a ring without end, so that messages are in flight at every
 * moment. Each key numbers the tokens that it passes on, and keeps those that arrive after it was closed.
 */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

/** With up to three shards, these keys fall into all of them. */
const RING = ['a', 'd', 'e'];

export interface Station {
  passed: number;
  received: number;
  /** How often a token's number did not follow the previous one. */
  gaps: number;
  kept: number;
  isClosed: boolean;
}

export type TokenCommand = { create: number } | { isClosed: boolean } | { number: number };

const NEW: Station = { passed: 0, received: 0, gaps: 0, kept: 0, isClosed: false };

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<TokenCommand, null, Station>({
  ...{ name: 'tokens', version: 1, state: 'store' },
  apply(state, command, { key, send }) {
    const station = { ...NEW, ...state.get<Station>('station') };
    if ('create' in command) station.kept += command.create;
    else if ('isClosed' in command) station.isClosed = command.isClosed;
    else {
      if (command.number !== station.received + 1) station.gaps += 1;
      station.received = command.number;
      station.kept += 1;
    }
    for (; station.kept > 0 && !station.isClosed; station.kept--)
      send(RING[(RING.indexOf(key) + 1) % RING.length], { number: ++station.passed });
    state.put('station', station);
    return station;
  },
  query: (state) => state.get<Station>('station') ?? NEW,
});
