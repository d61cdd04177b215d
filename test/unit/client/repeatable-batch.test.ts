/** A query stays with the node that runs it, and leaves a node that lacks its index. Time is virtual. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, callQuery, persistent } from '../../../src/api/calls.ts';
import { type ObservedReadOptions, ON_RUNNING } from '../../../src/api/running-query.ts';
import { SynodError } from '../../../src/base/errors.ts';
import { encodeIndexQuery } from '../../../src/wire/kv/index-format.ts';
import { WAITING } from '../../../src/wire/kv/message-commands.ts';
import { TYPED_INDEX_PENDING } from '../../../src/wire/typed-protocol.ts';
import { plain, submit, VirtualService, withId } from '../../support/virtual-service.ts';

const test = suite('client/repeatable-batch');
const [CHEAP, BAD] = [plain(1), plain(2)];
const NEVER = new Promise<never>(() => {});
const spend = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)); // reason: time is virtual

type Script = (node: number, isBad: boolean, notify: () => void) => Promise<number>;

/** Lets the nodes answer each query with the byte from `script`. Returns the nodes that got each kind of query. */
function serve(service: VirtualService, script: Script, kind = 'store'): { bad: number[]; other: number[] } {
  const asked = { bad: [] as number[], other: [] as number[] };
  for (const [i, { target }] of service.servers.entries()) {
    const status = { ...target.status(), machine: { kind, codec: 'json' } };
    target.status = () => status as never;
    target.read = async (_key, query, options?: ObservedReadOptions) => {
      const isBad = Buffer.compare(query, BAD) === 0;
      asked[isBad ? 'bad' : 'other'].push(i + 1);
      return Uint8Array.of(await script(i + 1, isBad, () => options?.[ON_RUNNING]?.()));
    };
  }
  return asked;
}

async function runFor(ms: number, notify: () => void): Promise<void> {
  for (let left = ms; left > 0; left -= 100) await spend(100).then(notify);
}

/** Resolves with the reply's byte or the error's code, and the whole seconds that the read took. */
function read({ client, time }: VirtualService, query: Uint8Array, options = {}): Promise<[unknown, number]> {
  const startMs = time.nowMs;
  return callQuery(client, 'k', query, BYTES_RECEIVER, options)
    .then(
      ([byte]): unknown => byte,
      ({ code }: SynodError) => code,
    )
    .then((outcome) => [outcome, Math.floor((time.nowMs - startMs) / 1000)]);
}

for (const [name, options, outcome] of [
  ['is answered there', {}, [1, 5]],
  ['times out there', { timeout: 2000 }, ['ERR_SYNOD_TIMEOUT', 2]],
  ['outlasts the timeout if it is persistent', persistent({ timeout: 2000 }), [1, 5]],
] as const)
  test(`a slow query stays at its node and ${name}, while the rest of its batch moves on`, async () => {
    await using service = new VirtualService();
    const asked = serve(service, async (node, isBad, notify) => {
      if (node === 1) await runFor(5000, isBad ? notify : () => {});
      return node;
    });
    const reads = [CHEAP, BAD, CHEAP].map((query) => read(service, query, options));
    assert.equal(await service.settle(Promise.all(reads)), [[2, 0], outcome, [2, 0]]);
    assert.equal(asked.bad, [1]);
  });

test('a running query is not repeated after an error, however retryable', async () => {
  await using service = new VirtualService();
  const asked = serve(service, async (_node, _isBad, notify) => {
    await runFor(100, notify);
    throw new SynodError('ERR_SYNOD_TIMEOUT', 'The read timed out.');
  });
  assert.equal([await service.settle(read(service, BAD)), asked.bad], [['ERR_SYNOD_TIMEOUT', 0], [1]]);
});

test('the wait for a running query ends with its signal, with the client, or once a persistent one hears nothing', async () => {
  await using service = new VirtualService();
  serve(service, (_node, _isBad, notify) => runFor(3000, notify).then(() => NEVER));
  const controller = new AbortController();
  setTimeout(() => controller.abort(), 1000);
  assert.equal(await service.settle(read(service, BAD, { signal: controller.signal })), ['ERR_SYNOD_ABORTED', 1]);
  assert.equal(await service.settle(read(service, BAD, persistent({ timeout: 2000 }))), ['ERR_SYNOD_TIMEOUT', 5]);
  setTimeout(() => void service.client.close(), 1000);
  assert.equal(await service.settle(read(service, BAD)), ['ERR_SYNOD_CLOSED', 1]);
});

const EMPTY = new Uint8Array(0);
const INDEX_QUERY = encodeIndexQuery({ name: 'byN', offset: 0, limit: 1, flags: 0, from: EMPTY, to: EMPTY });

for (const [name, query, pending] of [
  ['a read of an index', INDEX_QUERY, WAITING],
  ['a query that uses an index', CHEAP, TYPED_INDEX_PENDING],
] as const) {
  test(`${name} is answered by a node that has it, and other calls stay at the building node`, async () => {
    await using service = new VirtualService();
    const asked = serve(service, async (node) => (node < 3 ? pending : node));
    assert.equal(
      [await service.settle(read(service, query)), asked.other],
      [
        [3, 0],
        [1, 2, 3],
      ],
    );
    await service.settle(submit(service.client, withId(0)));
    assert.is(service.calls.at(-1)?.node, 1);
  });

  test(`${name} reports the build after one pass, even if a node is silent`, async () => {
    await using service = new VirtualService();
    const asked = serve(service, async (node) => (node === 2 ? NEVER : pending));
    assert.equal(
      [await service.settle(read(service, query)), asked.other],
      [
        [pending, 0],
        [1, 2, 3],
      ],
    );
  });
}

test("a raw machine's reply is never taken for a report of a build", async () => {
  await using service = new VirtualService();
  const asked = serve(service, async () => TYPED_INDEX_PENDING, 'raw');
  await service.settle(read(service, CHEAP));
  assert.equal(asked.other, [1]);
});

test.run();
