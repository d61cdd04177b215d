/** Four ways to move money between two accounts. Each checks the funds, changes both balances, and keeps the call's id. */
import { setTimeout as pause } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { Node } from '../../../src/index.ts';
import type { Closers } from '../calls/setup.ts';

/** Every account starts with this much. */
export const FUNDS = 1e9;
const IDS_KEPT_MS = 60_000;
/** A connection has one pipeline in flight, so with a single one the client and the server would take turns. */
const CONNECTIONS = 2;

export interface Bank {
  pay(from: string, to: string, amount: number, id: string): Promise<unknown>;
  balance(account: string): Promise<number>;
  /** Waits until all money has arrived, if `pay` does not. */
  settle?(): Promise<void>;
}

export type Design = 'atomic' | 'oneKey' | 'messages';

interface Handle extends Pick<Node, 'status'> {
  propose(key: string, command: object, options: { id: string; idsKeptMs: number }): Promise<unknown>;
  proposeAtomic(entries: [string, object][], options: { id: string; idsKeptMs: number }): Promise<unknown>;
  read(key: string, name: string): Promise<number>;
}

/** Returns the `machine` option. `dist` is the URL of the folder of the Synod build that will run it. */
export function machineFor(design: Design, dist: URL): string {
  const source = `import { defineMachine, refusal } from ${JSON.stringify(new URL('src/index.js', dist))};
    function add(state, name, amount) {
      const balance = (state.get(name) ?? ${FUNDS}) + amount;
      if (balance < 0) throw refusal('FUNDS', 'Insufficient funds.');
      state.put(name, balance);
      return balance;
    }
    export default defineMachine({
      name: 'bank',
      state: 'store',
      transactions: ${design === 'atomic'},
      apply: {
        spend: (state, { amount }) => add(state, 'balance', -amount),
        deposit: (state, { amount }) => add(state, 'balance', amount),
        transfer: (state, { from, to, amount }) => [add(state, from, -amount), add(state, to, amount)],
        pay(state, { to, amount }, context) {
          context.send(to, { type: 'deposit', amount });
          return add(state, 'balance', -amount);
        },
      },
      query: (state, name) => state.get(name) ?? ${FUNDS},
    });`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

/** `opened` is a cluster or node that runs the design's machine. */
export function synodBank(design: Design, opened: object): Bank {
  const handle = opened as Handle;
  const balance = (account: string): Promise<number> => handle.read(account, 'balance');
  if (design === 'atomic') {
    return {
      pay: (from, to, amount, id) =>
        handle.proposeAtomic(
          [
            [from, { type: 'spend', amount }],
            [to, { type: 'deposit', amount }],
          ],
          { id, idsKeptMs: IDS_KEPT_MS },
        ),
      balance,
    };
  }
  if (design === 'oneKey') {
    return {
      pay: (from, to, amount, id) =>
        handle.propose('ledger', { type: 'transfer', from, to, amount }, { id, idsKeptMs: IDS_KEPT_MS }),
      balance: (account) => handle.read('ledger', account),
    };
  }
  return {
    pay: (from, to, amount, id) => handle.propose(from, { type: 'pay', to, amount }, { id, idsKeptMs: IDS_KEPT_MS }),
    balance,
    async settle() {
      do await pause(1);
      while (handle.status().shards.some(({ messages }) => Number(messages?.pending) > 0));
    },
  };
}

const TRANSFER_ONCE = `local first = redis.call('GET', KEYS[3])
  if first then return first end
  local from = (redis.call('GET', KEYS[1]) or ${FUNDS}) - ARGV[1]
  if from < 0 then return redis.error_reply('Insufficient funds.') end
  redis.call('SET', KEYS[1], from)
  local to = (redis.call('GET', KEYS[2]) or ${FUNDS}) + ARGV[1]
  redis.call('SET', KEYS[2], to)
  local reply = string.format('[%d,%d]', from, to)
  redis.call('SET', KEYS[3], reply, 'PX', ${IDS_KEPT_MS})
  return reply`;

export async function redisBank(port: number, stack: Closers): Promise<Bank> {
  const all = Array.from(
    { length: CONNECTIONS },
    () => new Redis({ host: '127.0.0.1', port, enableAutoPipelining: true }),
  );
  stack.push(() => Promise.all(all.map((one) => one.quit())));
  const script = String(await all[0].script('LOAD', TRANSFER_ONCE));
  let turn = 0;
  return {
    pay: (from, to, amount, id) => all[turn++ % CONNECTIONS].evalsha(script, 3, from, to, `id/${id}`, amount),
    balance: async (account) => Number((await all[0].get(account)) ?? FUNDS),
  };
}
