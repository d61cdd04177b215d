/** The code and data of a machine's error, from the throw to the caller. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Codec, json, schemaMismatch } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { RULES_07, RULES_08, RULES_13 } from '../../../src/base/rules.ts';
import { replyError } from '../../../src/coordinator/calls/errors.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { refusal as exported } from '../../../src/machine/definition/refusal.ts';
import { encodeError } from '../../../src/server/wire-error.ts';
import { readError } from '../../../src/wire/resp-runs.ts';
import { AppliedMachine } from '../../support/applied-machine.ts';

const test = suite('wire/refusals');

/** A replica whose commands and queries all throw `thrown`. */
function throwing(thrown: unknown, codec: Codec<unknown> = json, level = RULES_08): AppliedMachine {
  const refuse = (): never => {
    throw thrown;
  };
  const replica = new AppliedMachine(defineMachine({ state: 'store', codec, apply: refuse, query: refuse }));
  replica.raiseRules(level);
  return replica;
}

const refusal = (data: unknown, code: string | number = 'LOW'): Error => exported(code, 'too low', data);
const replyOf = (replica: AppliedMachine): Uint8Array => replica.apply(replica.protocol.encodeCommand('a', 1))[0];

function caught(call: () => unknown): SynodError {
  try {
    call();
  } catch (error) {
    return error as SynodError;
  }
  throw new Error('The call did not throw.');
}

/** The errors of a command, of a query, and of that query as a remote client gets it. */
function errorsOf(replica: AppliedMachine): SynodError[] {
  const { applier, protocol } = replica;
  // The helper reads the text of a failed query as a reply.
  caught(() => replica.read('a'));
  const ofQuery = () => replyError(applier.queries.status, true, applier.queries.bytes, 0, applier.queries.length);
  const ofQueries = [ofQuery(), readError(encodeError(ofQuery()))].map(protocol.decodeError) as SynodError[];
  return [caught(() => replica.propose('a', 1)), ...ofQueries];
}

function expectRefusals(replica: AppliedMachine, fields: object): void {
  assert.equal(
    errorsOf(replica).map(({ name: _name, retryable: _retryable, message, ...rest }) => ({ ...rest, message })),
    Array(3).fill({ code: 'ERR_SYNOD_REJECTED', message: 'too low', ...fields }),
  );
}

test('the data of a command or query arrives beside its code', () => {
  for (const machineData of [{ minimum: 105, by: 'Zoë\n' }, null, 0, '', 'x'.repeat(4094)])
    for (const machineCode of ['LOW', 'two\nlines', 402])
      expectRefusals(throwing(Object.freeze(refusal(machineData, machineCode))), { machineCode, machineData });
  const machineData = { until: new Date(5), all: Uint8Array.from({ length: 256 }, (_, byte) => byte), big: 1n };
  expectRefusals(throwing(refusal(machineData), structured), { machineCode: 'LOW', machineData });
});

const cycle: unknown[] = [];
cycle.push(cycle);
const numbers: Codec<unknown> = { encode: json.encode, decode: (bytes) => json.decode(bytes).toFixed() };
const UNSENDABLE: [data: unknown, codec: Codec<unknown>][] = [
  ...[1n, new Map([[1, 2]]), { at: Number.NaN }, cycle, () => {}].map((data): [unknown, typeof json] => [data, json]),
  ['x'.repeat(4095), json],
  [{ until: Temporal.Instant.fromEpochMilliseconds(0) }, structured],
  ['text', numbers],
];

test('earlier rules leave out data that the codec cannot hold, or that exceeds 4 KiB', () => {
  for (const [at, [data, codec]] of UNSENDABLE.entries()) {
    // The rules of 0.13 find what JSON would not read back.
    const error = caught(() => throwing(refusal(data), codec, at < 5 ? RULES_08 : RULES_13).propose('a', 1));
    assert.equal([error.code, error.machineCode, 'machineData' in error], ['ERR_SYNOD_REJECTED', 'LOW', false]);
  }
});

test('the exported helper gives the reply of a hand-made error, so a machine can change to it under a stored log', () => {
  const made = (message: string, code: unknown, data?: unknown) => Object.assign(new Error(message), { code, data });
  for (const [helped, plain] of [
    [exported('LOW'), made('LOW', 'LOW')],
    [exported(402), made('402', 402)],
    [exported('LOW', ''), made('', 'LOW')],
    [exported('LOW', 'too low'), made('too low', 'LOW')],
    [exported('LOW', 'too low', null), made('too low', 'LOW', null)],
    [exported('LOW', undefined, 0), made('LOW', 'LOW', 0)],
    [exported('LOW', { minimum: 105 }), made('LOW', 'LOW', { minimum: 105 })],
  ])
    assert.equal(replyOf(throwing(helped)), replyOf(throwing(plain)));
  expectRefusals(throwing(exported('LOW', 'too low', [105])), { machineCode: 'LOW', machineData: [105] });
});

test('the exported helper refuses a code that no caller could receive, and data in place of the message', () => {
  for (const code of [undefined, null, Number.NaN, {}, 1n])
    assert.is(caught(() => exported(code as never)).code, 'ERR_SYNOD_CONFIG');
  assert.match(caught(() => exported('LOW', {} as never, 'too low')).message, 'Invalid message of a refusal');
});

test('under earlier rules, an error without a code has no data', () => {
  const error = caught(() => throwing(Object.assign(new Error('too low'), { data: { secret: 1 } })).propose('a', 1));
  assert.equal([error.message, 'machineCode' in error, 'machineData' in error], ['too low', false, false]);
});

test('a log from before the rules of 0.8 replays to replies without data', () => {
  const reply = replyOf(throwing(refusal({ minimum: 105 }), json, RULES_07));
  assert.is(Buffer.from(reply).toString('latin1'), '\x11too low\xff"LOW"');
});

test('the data of a refusal is stored as white space after the JSON of its code', () => {
  const data = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  for (const code of ['LOW', 402]) {
    const reply = replyOf(throwing(refusal(data, code), structured));
    assert.is(json.decode(reply.subarray(reply.indexOf(0xff) + 1)), code);
  }
});

test("a schema's issues are plain data, and a node sends a bounded number of them", () => {
  const issue = { message: 'too small', path: [{ key: 'bids' }, 0, Symbol('s')], input: 1n };
  const issues = [{ message: 'too small', path: ['bids', 0, 'Symbol(s)'] }, { message: 'odd' }];
  const error = schemaMismatch('No match', [issue, { message: 'odd' }]);
  assert.equal([error.issues, readError(encodeError(error)).issues], [issues, issues]);
  const sent = encodeError(schemaMismatch('No match', new Array(10_000).fill(issue)));
  assert.ok(sent.length < 20_000);
  assert.equal(readError(sent).issues?.[100], issues[0]);
});

test.run();
