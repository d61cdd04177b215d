/** A machine whose values expire, and are indexed. The migration to version 2 writes a further one. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

const version = Number(new URL(import.meta.url).searchParams.get('version'));

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default defineMachine<number, string, number | undefined>({
  ...{ name: 'codes', version, state: 'store' },
  apply: (state, ttlMs) => void state.put('code', 1, { ttlMs }),
  query: (state, name) => state.ttlMs(name) ?? 0,
  indexes: { all: { of: 'code', by: () => ['code'] } },
  migrations: version < 2 ? {} : { 2: (state) => state.put('migrated', 1, { ttlMs: 600_000 }) },
});
