/**
 * A machine whose values expire, and are indexed. The migration to version 2 writes a further one. Each has a timer,
 * which notes whether the value is still there after three quarters of its time.
 */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

const version = Number(new URL(import.meta.url).searchParams.get('version'));

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<number, string, number | undefined>({
  ...{ name: 'codes', version, state: 'store' },
  apply(state, ttlMs, { setTimer }) {
    state.put('code', 1, { ttlMs });
    setTimer('look', 0.75 * ttlMs);
  },
  onTimer: (state) => state.put('seen', state.get('code') ?? -1),
  query: (state, name) => (name === 'seen' ? state.get<number>(name) : state.ttlMs(name)) ?? 0,
  indexes: { all: { of: 'code', by: () => ['code'] } },
  migrations: version < 2 ? {} : { 2: (state) => state.put('migrated', 1, { ttlMs: 600_000 }) },
});
