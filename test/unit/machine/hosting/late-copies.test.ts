/** Numbered requests, from the client's stamp to the shard and back. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PromiseReceiver, type Sender } from '../../../../src/api/calls.ts';
import { RULES_08, RULES_13, rulesOf } from '../../../../src/base/rules.ts';
import { combineMachines, defineMachine } from '../../../../src/index.ts';
import { GENERATION_KEPT_MS } from '../../../../src/machine/messages/generations.ts';
import { proposeValue } from '../../../../src/machine-calls/machine-call.ts';
import { ATOMIC_DONE, joinEntries } from '../../../../src/wire/atomic-protocol.ts';
import { encodeOperation } from '../../../../src/wire/kv/message-commands.ts';
import { OP_DROP } from '../../../../src/wire/kv/partition-format.ts';
import { encodeRequest, leavesIdUnused, REQUEST_REPLY_HEADER_BYTES } from '../../../../src/wire/kv/request.ts';
import { NUMBER_MAX, RequestNumbers } from '../../../../src/wire/kv/request-numbers.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('machine/hosting/late-copies');

const UNKNOWN = 'ERR_SYNOD_OUTCOME_UNKNOWN';
const counter = defineMachine({
  state: 'store',
  apply(state) {
    state.put('count', (state.get('count') ?? 0) + 1);
    return state.get('count');
  },
  query: (state) => state.get('count') ?? 0,
});
const machine = combineMachines({ name: 'counters', version: 1, transactions: 'partitioned', kinds: { '': counter } });

class Shard extends AppliedMachine {
  readonly numbers = new RequestNumbers();

  constructor(level = RULES_13) {
    super(machine as never, {}, { kind: 'partitioned' });
    this.raiseRules(rulesOf(level, true));
  }

  /** Makes a call, and returns a function that applies a copy of it. That resolves with the reply or the error's code. */
  call(id: string, { name = 'a', idsKeptMs = GENERATION_KEPT_MS, numbers = this.numbers } = {}) {
    let first: Uint8Array | undefined;
    const sendCommand: Sender['sendCommand'] = (_key, command, receiver, context) => {
      if (first === undefined) numbers.stamp((first = new Uint8Array(command)));
      else {
        const [reply] = this.apply(first);
        receiver.reply(context, reply, 0, reply.length);
      }
    };
    const receiver = new PromiseReceiver(this.protocol.decodeReply);
    const send = () =>
      proposeValue({ sendCommand } as Sender, this.protocol, receiver, `{${name}}k`, 0, { id, idsKeptMs });
    void send();
    return () => send().catch(({ code }) => code);
  }

  drop(): void {
    this.apply(encodeOperation(OP_DROP, [], Buffer.from('{a}')));
  }
}

test('a copy repeats the reply before a drop, and has no effect after it or a restore', async () => {
  const shard = new Shard();
  const copy = shard.call('p');
  assert.equal([await copy(), await copy()], [1, 1]);
  shard.drop();
  shard.restart(machine as never);
  assert.equal([await copy(), shard.read('{a}k')], [UNKNOWN, 0]);
  assert.equal([await shard.call('p')(), await shard.call('q', { numbers: new RequestNumbers() })()], [1, 2]);
});

test('a call that another has overtaken applies, if its partition has not been dropped', async () => {
  const shard = new Shard();
  shard.drop();
  const [earlier, later] = [shard.call('p', { name: 'ab' }), shard.call('q', { name: 'ab' })];
  assert.equal([await later(), await earlier()], [1, 2]);
});

test('a number leaves the time of the id as it is', async () => {
  for (const idsKeptMs of [100, 2 ** 32 + 100, 2 ** 40]) {
    const shard = new Shard();
    const apply = () => shard.call('p', { idsKeptMs })();
    await apply();
    shard.logTimeMs = idsKeptMs - 1;
    assert.is(await apply(), 1);
    shard.logTimeMs = idsKeptMs;
    assert.is(await apply(), 2);
  }
});

test('a sender is remembered for the longest time of its ids, and then forgotten', async () => {
  const shard = new Shard();
  const copy = shard.call('p', { idsKeptMs: 1000 });
  await copy();
  await shard.call('q', { idsKeptMs: 10 })();
  shard.drop();
  shard.logTimeMs = 999;
  assert.is(await copy(), UNKNOWN);
  shard.logTimeMs = 1000;
  assert.is(await copy(), 1);
});

test('a client takes a new sender when its numbers are used up', async () => {
  const shard = new Shard();
  const spare = new Uint8Array(64);
  for (let number = 1; number < NUMBER_MAX; number++) shard.numbers.stamp(spare);
  const [last, first] = [shard.call('p'), shard.call('q')];
  await last();
  shard.drop();
  assert.equal([await first(), await last()], [1, UNKNOWN]);
  shard.drop();
  assert.is(await first(), UNKNOWN);
});

test('the reply to an empty transaction is final, although it uses no id', () => {
  const request = encodeRequest(
    new Uint8Array(16),
    new Uint8Array(8),
    1000,
    joinEntries([], (entry) => entry),
  );
  const [reply] = new Shard().apply(request);
  assert.equal([reply[REQUEST_REPLY_HEADER_BYTES], leavesIdUnused(reply)], [ATOMIC_DONE, false]);
});

test('earlier rules refuse a numbered request without effect', async () => {
  const shard = new Shard(RULES_08);
  assert.equal([await shard.call('p')(), shard.read('{a}k')], ['ERR_SYNOD_UPGRADING', 0]);
});

test('in any order of calls, copies and drops, only the first copy of a call with a new id applies', async () => {
  const step = fc.tuple(fc.constantFrom('call', 'copy', 'drop'), fc.nat(), fc.nat(1));
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 30, size: 'max' }), async (steps) => {
      const shard = new Shard();
      const clients = [shard.numbers, new RequestNumbers()];
      const copies: (() => Promise<unknown>)[] = [];
      const ids = new Set<string>();
      for (const [kind, choice, client] of steps) {
        if (kind === 'drop') {
          shard.drop();
          ids.clear();
        } else if (kind === 'copy') await copies[choice % copies.length]?.();
        else {
          const id = `id ${choice % 4}`;
          copies.push(shard.call(id, { numbers: clients[client] }));
          await copies.at(-1)?.();
          ids.add(id);
        }
        assert.is(shard.read('{a}k'), ids.size);
      }
    }),
    { numRuns: 50 },
  );
});

test.run();
