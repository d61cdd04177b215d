/** A machine for the tests of transactions, and the calls that send them to one replica's applier. */

import type { Sender } from '../../src/api/calls.ts';
import { defineMachine, type Machine } from '../../src/machine/define-machine.ts';
import { refusal } from '../../src/machine/definition/refusal.ts';
import { AtomicSender, atomicProtocol, type Entry } from '../../src/machine-calls/atomic-calls.ts';
import { type TypedProtocol, typedProtocol } from '../../src/wire/typed-protocol.ts';
import type { AppliedMachine } from './applied-machine.ts';

export const SINGLE: TypedProtocol = typedProtocol({ state: 'store' });
export const add = (key: string, amount: number, name = 'balance'): Entry => [key, { type: 'add', amount, name }];
export const payloadOf = (...entries: Entry[]): Uint8Array => atomicProtocol(SINGLE).encodeCommand('', entries).slice();

export function bankWith(more: object = {}): Machine<unknown, unknown, unknown> {
  return defineMachine({
    state: 'store',
    transactions: true,
    apply: {
      add(state, { amount, name }: { amount: number; name: string }) {
        const before = state.get<number>(name) ?? 0;
        if (before + amount < 0) throw refusal('FUNDS', 'Too little.', before);
        state.put(name, before + amount);
        return before + amount;
      },
      fill: (state, { size }: { size: number }) => state.put('text', 'x'.repeat(size)),
      echo: (_state, { size }: { size: number }) => 'x'.repeat(size),
      names: (state) => state.list().map(({ key }) => key),
      dice: (_state, _command, { random, key, sender }) => [random(), Math.random(), key, sender ?? null, Date.now()],
      effects(_state, { size = 0 }: { size?: number }, { key, setTimer, send, enqueue }) {
        setTimer('bell', 10);
        send('inbox', { type: 'note', text: 'x'.repeat(size) });
        enqueue('jobs', key);
      },
    },
    onMessage: { note: (state, _message, { sender }) => state.put(sender, 1) },
    onTimer: (state) => state.put('rang', 1),
    query(state, query: unknown) {
      if (query === 'throw') throw refusal('QUERY', 'No.', 7);
      return Object.fromEntries(state.list().map(({ key, value }) => [key, value]));
    },
    ...more,
  }) as unknown as Machine<unknown, unknown, unknown>;
}

export function senderTo(replica: AppliedMachine): Sender {
  return {
    sendCommand(_key, command, receiver, context) {
      const [reply] = replica.apply(command);
      receiver.reply(context, reply, 0, reply.length);
    },
    sendQuery(_key, query, receiver, context) {
      const { queries } = replica.applier;
      const bytes = Uint8Array.of(...query, ...new Uint8Array(-query.length & 7));
      queries.run(bytes, new Int32Array(bytes.buffer), 0, query.length, Number.MAX_SAFE_INTEGER);
      receiver.reply(context, queries.bytes, 0, queries.length);
    },
  };
}

export const atomicCallsTo = (replica: AppliedMachine): AtomicSender =>
  new AtomicSender(senderTo(replica), replica.protocol);
