/** A machine that adds up numbers. The query of this module's URL selects its kind, its version, and a factor that changes its rules. */
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { everyStep } from '../../../support/every-step.ts';

const query = new URL(import.meta.url).searchParams;
const factor = Number(query.get('factor'));
const identity = { name: 'sum', ...(query.has('version') && { version: Number(query.get('version')) }) };
/** A large state is hashed at long intervals, and takes no snapshot when idle. */
const ballast = query.has('large') ? { ballast: Array.from({ length: 60_000 }, (_, i) => i) } : {};

/** Replies nothing, so that only the state shows the factor. */
const plain = () =>
  defineMachine<number, null, number | undefined, { sum: number }>({
    ...{ ...identity, init: () => ({ sum: 0, ...structuredClone(ballast) }) },
    apply(state, amount) {
      if (query.has('fails')) throw new Error('a failing command');
      state.sum += amount * factor;
      return undefined;
    },
    query: (state) => state.sum,
    migrations: everyStep(identity, (state: { sum: number }) => {
      if (query.has('throws')) throw new Error('a failing migration');
      return { sum: state.sum + Number(query.get('step') ?? 1000) };
    }),
  });

const storeBacked = () =>
  defineMachine<number, null, number | undefined>({
    ...{ ...identity, state: 'store' },
    apply: (state, amount) => void state.put('sum', (state.get<number>('sum') ?? 0) + amount * factor),
    query: (state) => state.get<number>('sum') ?? 0,
  });

/** Its answer depends only on the code and the active version. */
const labelled = () =>
  defineMachine<number, string, string | undefined>({
    ...{ ...identity, state: 'store', apply: () => undefined },
    query: (_state, _query, { version }) => `${query.get('label') ?? 'usual'} ${version}`,
  });

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default query.get('kind') === 'plain' ? plain() : query.has('labels') ? labelled() : storeBacked();
