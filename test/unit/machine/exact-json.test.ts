/** What handlers may give to the built-in JSON, before and from EXACT_JSON_FROM. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json, text } from '../../../src/api/codecs/codecs.ts';
import type { StateMachine } from '../../../src/api/state-machine.ts';
import { EXACT_JSON_FROM, RULES_08, rulesOf } from '../../../src/base/rules.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import type { StoreContext } from '../../../src/machine/definition/machine-definition.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../../src/machine/definition/store-state.ts';
import { writeReply } from '../../../src/machine/definition/typed-replies.ts';
import { TYPED_REFUSED, TYPED_REJECTED } from '../../../src/wire/typed-protocol.ts';
import { ANN, MessageShard } from '../../support/message-shards.ts';

const test = suite('machine: exact JSON');

const DATED = { at: new Date(0) };
const AS_TEXT = { at: '1970-01-01T00:00:00.000Z' };
const REFUSED = /contains a Date at \.at, which JSON cannot keep/;

function shardOf(machine: object, level: number): MessageShard {
  const shard = new MessageShard(machine as never, 0, 1);
  shard.raiseRules(rulesOf(level, true));
  return shard;
}

function outcomeOf(work: () => unknown): string {
  try {
    work();
    return 'accepted';
  } catch (error) {
    return (error as Error).message;
  }
}

type Use = (state: StoreState, context: StoreContext & { call(key: string, command: unknown): unknown }) => unknown;
const USES: Record<string, Use> = {
  put: (state) => state.put('v', DATED),
  timer: (_state, { setTimer }) => setTimer('t', 1e6, DATED),
  message: (_state, { send }) => send('other', DATED),
  job: (_state, { enqueue }) => enqueue('mails', DATED),
  call: (_state, { call }) => call('other', DATED),
  codec: () => json.encode(DATED),
};

test('each use of JSON in a handler refuses a date from the level on, and accepts it before', () => {
  const apply = (state: StoreState, name: string, context: never) =>
    typeof name === 'string' ? outcomeOf(() => USES[name](state, context)) : null;
  const machine = defineMachine({ state: 'store', transactions: true, apply, query: () => 0, onTimer() {} } as never);
  for (const name of Object.keys(USES)) {
    assert.is(shardOf(machine, RULES_08).propose(ANN, name), 'accepted', name);
    assert.throws(() => json.encode(DATED), REFUSED, 'the old rules end with the command');
    assert.match(shardOf(machine, EXACT_JSON_FROM).propose(ANN, name) as string, REFUSED, name);
  }
});

test('timers, messages and migrations follow the rules of their batch', () => {
  const note = (state: StoreState, name: string): void =>
    state.put(
      name,
      outcomeOf(() => state.put('v', DATED)),
    );
  const definition = {
    state: 'store',
    apply: {
      start(_state: StoreState, _command: unknown, { setTimer, send }: StoreContext) {
        setTimer('t', 1);
        send(ANN, { type: 'note' });
      },
      note: (state: StoreState) => note(state, 'message'),
    },
    onTimer: (state: StoreState) => note(state, 'timer'),
    query: (state: StoreState) => ['timer', 'message', 'migration'].map((name) => state.get(name)),
  };
  const migrations = { 1: (state: StoreState) => note(state, 'migration') };
  for (const level of [RULES_08, EXACT_JSON_FROM]) {
    const shard = shardOf(defineMachine(definition as never), level);
    shard.propose(ANN, { type: 'start' });
    shard.relayTo(shard);
    shard.logTimeMs += 10;
    shard.apply();
    shard.restart(defineMachine({ ...definition, version: 1, migrations } as never));
    shard.switchTo(1);
    for (const outcome of shard.read(ANN) as string[]) assert.match(outcome, level === RULES_08 ? 'accepted' : REFUSED);
  }
});

test('a reply or a refusal with a date fails a store-backed command from the level on, and a query always', () => {
  const handler = (state: StoreState, type: string): unknown => {
    if (type === 'get') return state.get('n') ?? 0;
    if (type === 'refuse') throw refusal('LATE', DATED);
    return DATED;
  };
  const apply = (state: StoreState, type: string): unknown => [state.put('n', 1), handler(state, type)][1];
  const machine = defineMachine({ state: 'store', apply, query: handler });
  const [old, exact] = [RULES_08, EXACT_JSON_FROM].map((level) => shardOf(machine, level));
  assert.equal(old.propose(ANN, 'reply'), AS_TEXT);
  const isLate = (error: { machineCode?: unknown }): boolean => error.machineCode === 'LATE';
  assert.throws(() => old.propose(ANN, 'refuse'), isLate);
  assert.throws(() => old.read(ANN, 'reply'));
  for (const type of ['reply', 'refuse'])
    assert.throws(
      () => exact.propose(ANN, type),
      (error: object) => !isLate(error),
    );
  assert.is(exact.read(ANN, 'get'), 0);
});

test("a plain state's command with such a reply is applied, fails its call, and leaves the shard running", () => {
  const machine = defineMachine({
    init: () => ({ count: 0 }),
    apply: (state, isLossy: boolean) => (++state.count > 0 && isLossy ? { ...DATED, all: new Set([1]) } : state.count),
    query: (state) => state.count,
  });
  assert.equal(shardOf(machine, RULES_08).propose(ANN, true), { ...AS_TEXT, all: {} });
  const shard = shardOf(machine, EXACT_JSON_FROM);
  assert.throws(() => shard.propose(ANN, true), /^The command was applied, but .*The reply contains a Date at \.at/);
  assert.is(shard.propose(ANN, false), 2);
});

test("a raw machine's own use of the codec follows the rules too", () => {
  const apply: StateMachine['apply'] = (_command, reply) =>
    writeReply(reply, 0, json.encode(outcomeOf(() => json.encode(DATED))));
  const machine = { definition: {}, createMachine: () => ({ apply, query() {}, snapshot: () => [], restore() {} }) };
  assert.is(shardOf(machine, RULES_08).propose(ANN, 1), 'accepted');
  assert.match(shardOf(machine, EXACT_JSON_FROM).propose(ANN, 1) as string, REFUSED);
});

test('unreadable bytes are named as the command or by their key, and keep their old text before the level', () => {
  const codec = {
    encode: (value: string) => (value === '5,5' ? text.encode(value) : json.encode(value)),
    decode: json.decode,
  };
  const apply = (state: StoreState, type: string): unknown =>
    type === 'damage'
      ? state.put('balance', '5,5')
      : outcomeOf(() => (type === 'get' ? state.get('balance') : state.list()));
  const outcomesAt = (level: number): unknown[] => {
    const shard = shardOf(defineMachine({ state: 'store', codec, apply, query: () => 0 } as never), level);
    shard.propose('ann', 'damage');
    const [reply] = shard.apply(shard.protocol.encodeCommand('ann', '5,5'));
    return [reply[0], text.decode(reply.slice(1)), shard.propose('ann', 'get'), shard.propose('ann', 'list')];
  };
  const named = 'Cannot decode the stored value "{ann}balance". The bytes are not JSON.';
  const command = 'Cannot decode the command or query. The bytes are not JSON.';
  assert.equal(outcomesAt(EXACT_JSON_FROM), [TYPED_REFUSED, command, named, named]);
  const [status, ...texts] = outcomesAt(RULES_08);
  assert.is(status, TYPED_REJECTED);
  for (const one of texts) assert.match(one as string, /The stored value is not JSON: SyntaxError/);
});

test.run();
