/** `simulate` with a machine that sends messages. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/index.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';
import { simulate } from '../../../src/testing/index.ts';

const test = suite('simulate with messages');

const failureOf = (run: Promise<unknown>): Promise<string> => run.then(() => 'passed').catch(({ message }) => message);

/** Each `ask` sends the next number to `other`, which answers it. */
const pingPong = defineMachine({
  state: 'store',
  apply: {
    ask(state, _command: object, { send }) {
      state.put('asked', (state.get('asked') ?? 0) + 1);
      send('other', { type: 'ping', n: state.get('asked') });
    },
    ping: (_state, { n }: { n: number }, { sender, send }) => send(sender as string, { type: 'pong', n }),
    pong(state, { n }: { n: number }) {
      state.put('isInOrder', n === (state.get('answered') ?? 0) + 1);
      state.put('answered', n);
    },
    refuse() {
      throw refusal('NO');
    },
    provoke: (_state, _command: object, { send }) => send('other', { type: 'refuse' }),
    loop: (_state, command: object, { key, send }) => send(key, command),
  },
  query: () => null,
});
const ask = () => ({ type: 'ask' }) as const;

test('messages arrive once and in order under all faults', async () => {
  let answered = 0;
  await simulate(pingPong, {
    seeds: 25,
    command: ask,
    invariant: (state) => {
      answered = Math.max(answered, state.get('answered') ?? 0);
      return state.get('isInOrder') !== false;
    },
  });
  assert.ok(answered > 30);
});

test('commands overtake messages, so an invariant that assumes a transaction fails', async () => {
  const invariant = (state: { get(name: string): number | undefined }) =>
    (state.get('asked') ?? 0) - (state.get('answered') ?? 0) < 2;
  assert.match(
    await failureOf(simulate(pingPong, { faults: [], command: ask, invariant })),
    /invariant returned false/,
  );
});

test('a message that is kept as failed fails the run', async () => {
  const run = simulate(pingPong, { seeds: 1, command: () => ({ type: 'provoke' }) as const });
  assert.match(await failureOf(run), /from "key" to "other" was refused with the code "NO", and onReturn is missing/);
});

test('a machine that never stops sending ends its run', async () => {
  assert.is(await failureOf(simulate(pingPong, { seeds: 1, command: () => ({ type: 'loop' }) as const })), 'passed');
});

test.run();
