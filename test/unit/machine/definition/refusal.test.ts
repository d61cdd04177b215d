/** Only the result of `refusal` refuses. Every other exception is a bug, whose details only the log gets. */
import { deepStrictEqual, ok, strictEqual, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import { parse } from 'yaml';
import { type Codec, json } from '../../../../src/api/codecs/codecs.ts';
import { structured } from '../../../../src/api/codecs/structured-codec.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { LATEST_LEVEL, RULES_13, rulesOf } from '../../../../src/base/rules.ts';
import { replyError } from '../../../../src/coordinator/calls/errors.ts';
import { defineMachine, type StoreContext } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { BorrowedSources } from '../../../../src/machine/environment/determinism.ts';
import { BUGS_MAX } from '../../../../src/machine/environment/mistakes.ts';
import { hidingBugs } from '../../../../src/machine/hosting/raw-queries.ts';
import { atomicProtocol } from '../../../../src/machine-calls/atomic-calls.ts';
import { encodeMessage } from '../../../../src/replica/apply/query-error.ts';
import { REPLY_QUERY_FAILED } from '../../../../src/rings/layout.ts';
import { MessageShard } from '../../../support/message-shards.ts';

const test = suite('machine/definition/refusal');

type Context = StoreContext<unknown> & { call(key: string, command: unknown): unknown };

function fail(thrown: unknown): never {
  throw thrown;
}

function errorOf(call: () => unknown): SynodError {
  try {
    call();
  } catch (error) {
    return error as SynodError;
  }
  throw new Error('The call has succeeded.');
}

/** Returns the result of `create`, whose machines hide their bugs as in a worker, and their warnings. */
function asInWorker<Result>(create: () => Result): [Result, string[]] {
  const warnings: string[] = [];
  const sources = new BorrowedSources(undefined, (text) => void warnings.push(text));
  sources.noteBug = () => {};
  return [sources.lendTo(create), warnings];
}

/** A shard whose handlers write a value, and then run `work`. */
function shardOf(work: () => unknown, level = LATEST_LEVEL, codec: Codec<unknown> = json) {
  const run = (state: StoreState): unknown => [state.put('written', 1), work()][1];
  const machine = defineMachine({
    state: 'store',
    transactions: true,
    codec,
    apply: {
      run,
      pass() {},
      call: (_state: StoreState, _command: unknown, { call }: Context) => call('other', { type: 'run' }),
      catch: (_state: StoreState, _command: unknown, { call }: Context) =>
        void errorOf(() => call('other', { type: 'run' })),
      send: (_state: StoreState, _command: unknown, { send }: Context) => send('other', { type: 'run' }),
      set: (_state: StoreState, _command: unknown, { setTimer }: Context) => setTimer('t', 1),
    },
    onTimer: run,
    onReturn: (state: StoreState, { error }: { error: { code: unknown } }) => state.put('returned', error.code),
    query: (state: StoreState, name: string) => (name === 'run' ? work() : state.get(name)),
  } as never);
  const [shard, warnings] = asInWorker(() => new MessageShard(machine, 0, 1));
  shard.raiseRules(rulesOf(level, true));
  return { shard, warnings };
}

/** The errors of a command, of a call between keys and of a transaction. */
function errorsOfCommands(shard: MessageShard): SynodError[] {
  const atomic = atomicProtocol(shard.protocol);
  const entries = ['pass', 'run'].map((type) => ['k', { type }]);
  return [
    ...['run', 'call'].map((type) => errorOf(() => shard.propose('k', { type }))),
    errorOf(() => atomic.decodeReply(shard.apply(atomic.encodeCommand('', entries))[0])),
  ];
}

/** The codes of a returned message and of a failed timer. */
function codesWithoutCaller(shard: MessageShard): unknown[] {
  shard.propose('k', { type: 'send' });
  for (let hop = 0; hop < 2; hop++) shard.relayTo(shard);
  const codes = [shard.read('k', 'returned')];
  const { failedTimers } = shard.messages;
  const keep = failedTimers.keep.bind(failedTimers);
  failedTimers.keep = (timer, code, batch) => [codes.push(code), keep(timer, code, batch)][1];
  shard.propose('k', { type: 'set' });
  shard.logTimeMs += 10;
  shard.apply();
  return codes;
}

const BUGS: [work: () => unknown, machineCode: unknown][] = [
  [() => parse('token: secret: x'), 'BLOCK_AS_IMPLICIT_KEY'],
  [() => fail(new Error('secret')), undefined],
  [() => fail(Object.assign(new Error('secret'), { code: 'LOW', data: 'secret' })), 'LOW'],
  [() => fail(Object.assign(new Error('secret'), refusal('COPY'))), 'COPY'],
  [() => fail(new DOMException('secret', 'SyntaxError')), 12],
  [() => ok(false, 'secret'), 'ERR_ASSERTION'],
  [() => fail('secret'), undefined],
  [() => fail({ code: 'LOW', message: 'secret' }), 'LOW'],
];

test('any other exception gives the caller a fixed text and its code, and the log its details and the remedy', () => {
  for (const [work, machineCode] of BUGS) {
    const { shard, warnings } = shardOf(work);
    for (const error of [...errorsOfCommands(shard), errorOf(() => shard.read('k', 'run'))]) {
      deepStrictEqual([error.code, error.machineCode], ['ERR_SYNOD_MACHINE_BUG', machineCode]);
      ok(!`${error.message} ${JSON.stringify(error)}`.includes('secret'), error.message);
    }
    deepStrictEqual(codesWithoutCaller(shard), ['ERR_SYNOD_MACHINE_FAILED', 'ERR_SYNOD_MACHINE_FAILED']);
    shard.propose('k', { type: 'catch' });
    deepStrictEqual([shard.read('k', 'written'), shard.read('other', 'written')], [undefined, undefined]);
    for (const place of ['apply threw', 'query threw', 'its caller caught'])
      ok(
        warnings.some((text) => text.includes(place) && /throw refusal\(code, message\).*secret/s.test(text)),
        `${place} in ${warnings}`,
      );
  }
});

test('a value that cannot be read or printed fails only its call', () => {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const getters = ['name', 'message', 'code', 'stack'].map((name) =>
    Object.defineProperty(new Error(), name, { get: () => fail(0) }),
  );
  const others = [undefined, null, Symbol('odd'), Object.create(null), Object.assign(new Error(), { message: 1n })];
  for (const thrown of [proxy, ...getters, ...others]) {
    const { shard, warnings } = shardOf(() => fail(thrown));
    for (const { code } of [...errorsOfCommands(shard), errorOf(() => shard.read('k', 'run'))])
      strictEqual(code, 'ERR_SYNOD_MACHINE_BUG');
    deepStrictEqual(codesWithoutCaller(shard), ['ERR_SYNOD_MACHINE_FAILED', 'ERR_SYNOD_MACHINE_FAILED']);
    ok(warnings.length > 0);
  }
});

test("errors with users' text as their names share one limit of warnings", () => {
  let name = '';
  const { shard, warnings } = shardOf(() => fail(Object.assign(new Error(), { name })));
  for (; name.length < 3 * BUGS_MAX; name += 'x') throws(() => shard.propose('k', { type: 'run' }));
  strictEqual(warnings.length, BUGS_MAX);
});

test('a refusal refuses without a warning, also if it comes from another copy of the package', async () => {
  const url = import.meta.resolve('../../../../src/machine/definition/refusal.ts');
  const copy = await import(`${url.replace(/\.ts$/, import.meta.url.slice(-3))}?copy`);
  ok(copy.refusal !== refusal);
  for (const create of [refusal, copy.refusal as typeof refusal])
    for (const code of ['LOW', 'ERR_ASSERTION', 'ERR_SYNOD_KEY', 402]) {
      const { shard, warnings } = shardOf(() => fail(Object.freeze(create(code, 'Too\nlow.', [1]))));
      for (const error of errorsOfCommands(shard))
        deepStrictEqual(
          [error.code, error.message, error.machineCode, error.machineData],
          ['ERR_SYNOD_REJECTED', 'Too\nlow.', code, [1]],
        );
      shard.propose('k', { type: 'catch' });
      deepStrictEqual(warnings, []);
      deepStrictEqual(codesWithoutCaller(shard), [code, code]);
    }
});

test('the mark of a refusal is not among the fields that a handler can copy and store', () => {
  deepStrictEqual({ ...refusal('LOW', { by: 1 }) }, { code: 'LOW', data: { by: 1 } });
});

test('under the rules of 0.13, other errors still refuse commands, messages and timers', () => {
  for (const [thrown, code] of [
    [new Error('Too low.'), 'ERR_SYNOD_REJECTED'],
    [Object.assign(new TypeError('Too low.'), { code: 'LOW' }), 'LOW'],
  ]) {
    const { shard, warnings } = shardOf(() => fail(thrown), RULES_13);
    for (const error of errorsOfCommands(shard))
      deepStrictEqual([error.code, error.message], ['ERR_SYNOD_REJECTED', 'Too low.']);
    deepStrictEqual(warnings, []);
    deepStrictEqual(codesWithoutCaller(shard), [code, code]);
  }
});

const withoutLists: Codec<unknown> = {
  encode: json.encode,
  decode: (bytes) => (Array.isArray(json.decode(bytes)) ? fail(new Error('No list.')) : json.decode(bytes)),
};

test('a refusal whose data the codec cannot hold is a bug, with any codec', () => {
  const cases: [Codec<unknown>, lost: unknown, kept: unknown][] = [
    [json, { until: new Date(0) }, { until: 0 }],
    [structured, { until: new WeakMap() }, { until: new Date(0) }],
    [withoutLists, [1], { first: 1 }],
  ];
  for (const [codec, lost, kept] of cases) {
    const { shard, warnings } = shardOf(() => fail(refusal('LOCKED', 'Locked.', lost)), LATEST_LEVEL, codec);
    for (const error of [...errorsOfCommands(shard), errorOf(() => shard.read('k', 'run'))])
      deepStrictEqual([error.code, error.machineCode], ['ERR_SYNOD_MACHINE_BUG', 'ERR_SYNOD_VALUE']);
    ok(warnings[0].includes('The data of the refusal cannot be sent'), warnings[0]);
    const correct = shardOf(() => fail(refusal('LOCKED', 'Locked.', kept)), LATEST_LEVEL, codec);
    for (const error of errorsOfCommands(correct.shard)) deepStrictEqual(error.machineData, kept);
  }
});

test('a refusal whose data exceeds 4 KiB keeps its code and its message', () => {
  const { shard } = shardOf(() => fail(refusal('ROWS', 'Bad rows.', 'x'.repeat(4095))));
  for (const error of errorsOfCommands(shard))
    deepStrictEqual(
      [error.code, error.machineCode, error.message, error.machineData],
      ['ERR_SYNOD_REJECTED', 'ROWS', 'Bad rows.', undefined],
    );
});

test("a raw machine's query shows only the message of a refusal", () => {
  const errorOfRaw = (thrown: unknown): [unknown, boolean, number] => {
    const [calls, warnings] = asInWorker(() => hidingBugs({ query: () => fail(thrown) } as never, 0));
    const bytes = new Uint8Array(1024);
    const length = encodeMessage(
      errorOf(() => calls.query({} as never, {} as never)),
      bytes,
      bytes.length,
    );
    const { machineCode, message } = replyError(REPLY_QUERY_FAILED, true, bytes, 0, length);
    return [machineCode, message.includes('secret'), warnings.length];
  };
  deepStrictEqual(errorOfRaw(Object.assign(new Error('secret'), { code: 'LOW' })), ['LOW', false, 1]);
  deepStrictEqual(errorOfRaw(refusal('LOW', 'secret')), ['LOW', true, 0]);
});

test.run();
