/** What the writer and the reader of the fixtures `tenants-*` share. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

export type Form = 'one-shard' | 'partitioned';

/** The first round is in the snapshots and the backup, and the second only in the log. */
export const ROUNDS = [1, 2];
export const partitionsOf = (form: Form): string[] => (form === 'partitioned' ? ['{a}', '{ab}', '{ü}'] : ['']);
export const shardsOf = (form: Form): number => (form === 'partitioned' ? 2 : 1);

/** Writes the machine's module. `entry` is the URL of Synod's API. */
export function writeTenants(folder: string, entry: string, form: Form): string {
  const file = join(folder, 'tenants.mjs');
  const source = `import { combineMachines, defineMachine, refusal } from '${entry}';
    const add = (state, { n }) => (state.put('n', (state.get('n') ?? 0) + n), state.get('n'));
    const account = defineMachine({
      state: 'store',
      apply: {
        add,
        pay: (state, { to, n }, { call }) => [add(state, { n: -n }), call(to, { type: 'add', n })],
        begin(_state, { to }, { send, setTimer }) {
          setTimer('bell', new Date(Date.now() + 60_000));
          send(to, { type: 'gift' });
          send(to, { type: 'unwanted' });
        },
      },
      onMessage: {
        gift: (state, _command, { sender }) => state.put('giver', sender),
        unwanted() { throw refusal('UNWANTED'); },
      },
      onTimer: (state) => state.put('rang', true),
      query: (state, name) => state.get(name) ?? null,
      indexes: { byN: { of: 'n', by: (n) => [n] } },
    });
    const transactions = ${form === 'partitioned' ? "'partitioned'" : true};
    export default combineMachines({ name: 'tenants', version: 1, transactions, kinds: { 'account:': account } });`;
  writeFileSync(file, source);
  return file;
}

// biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
type Handle = any;

export async function failedOf(messages: AsyncIterable<{ from: string; to: string }>): Promise<string[]> {
  const found: string[] = [];
  for await (const { from, to } of messages) found.push(`${from} > ${to}`);
  return found;
}

/** Makes a round's calls in one partition, with ids, and returns their replies. */
export async function playRound(handle: Handle, partition: string, round: number): Promise<unknown[]> {
  const options = { id: `${round}`, idsKeptMs: 2 ** 40 };
  const entries = [1, 2].map((n) => [`${partition}account:${n}`, { type: 'add', n: 100 }]);
  return [
    await handle.propose(`${partition}account:1`, { type: 'pay', to: 'account:2', n: 1 }, options),
    await handle.proposeAtomic(entries, options),
  ];
}
