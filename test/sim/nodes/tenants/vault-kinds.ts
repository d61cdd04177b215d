/**
 * The kinds of the partitions that are dropped and used again. Each life of a partition is an *era*, whose number is in
 * everything that it writes, so whatever outlives a drop shows. `vault-model.ts` checks that.
 */
import { defineMachine } from '../../../../src/machine/define-machine.ts';

export const ECHO_PARTITION = '$echo';
export const TRACES = ['timer', 'message', 'echo'] as const;

export type VaultCommand =
  | { type: 'fill'; era: number; count: number; ms: number }
  | { type: 'pad'; count: number }
  | { type: 'mark' }
  | { type: 'trace'; name: string; era: number };

/** `stored` and `indexed` count the values of `fill`. */
export interface Vault {
  era: number | null;
  count: number;
  stored: number;
  indexed: number;
  isMarked: boolean;
  traces: Record<string, number[]>;
}

/** Only a sample of the values is indexed and read, which keeps a story cheap. */
export const SAMPLED_EVERY = 500;

const vault = defineMachine({
  state: 'store',
  apply(state, command: VaultCommand, { send, setTimer }): void {
    if (command.type === 'mark') state.put('marked', true);
    else if (command.type === 'pad') for (let at = 0; at < command.count; at++) state.put(`${at}.`, 0);
    else if (command.type === 'trace')
      state.put(command.name, [...(state.get<number[]>(command.name) ?? []), command.era]);
    else if (state.get('zera') === undefined) {
      const { era, count, ms } = command;
      for (let at = 0; at < count; at++) state.put(`${at}${at % SAMPLED_EVERY === 0 ? '' : '.'}`, era);
      state.put('zera', [era, count]);
      setTimer('timer', ms, era);
      send('vault', { type: 'trace', name: 'message', era });
      send('echo', { type: 'trace', name: 'echo', era }, { partition: ECHO_PARTITION });
    }
  },
  onTimer: (state, { value }) => state.put('timer', [...(state.get<number[]>('timer') ?? []), value]),
  query(state, _query: null, { index }): Vault {
    const [era, count] = state.get<[number, number]>('zera') ?? [null, 0];
    let stored = 0;
    for (let at = 0; at < 100 * SAMPLED_EVERY; at += SAMPLED_EVERY) stored += Number(state.get(`${at}`) !== undefined);
    const traces = Object.fromEntries(TRACES.map((name) => [name, state.get<number[]>(name) ?? []]));
    return { era, count, stored, indexed: index('byEra').count([]), isMarked: state.get('marked') === true, traces };
  },
  indexes: { byEra: { of: '*', by: (era: number, { name }) => (/^\d+$/.test(name) ? [era] : undefined) } },
});

const echo = defineMachine({
  state: 'store',
  apply: (_state, trace: VaultCommand, { send, sender = '' }) => send(sender, trace),
  onReturn(_state, { error }) {
    if (error.code !== 'ERR_SYNOD_DROPPED') throw new Error('The reply was refused for another cause.');
  },
  query: () => null,
});

export const VAULT_KINDS = { vault, echo };
