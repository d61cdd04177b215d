/** Store writes and a machine's commands share requests, and each keeps its own rule for repeating. Time is virtual. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { HttpClient } from '../../../src/client/http-client.ts';
import { kv } from '../../../src/store/open.ts';
import { plain, submit, VirtualService, withId } from '../../support/virtual-service.ts';

const test = suite('client: mixed writes');
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);
const outcomesOf = (calls: Promise<unknown>[]): Promise<string[]> =>
  Promise.all(
    calls.map((call) =>
      call.then(
        () => 'ok',
        ({ code }: SynodError) => code,
      ),
    ),
  );
const UNKNOWN = 'ERR_SYNOD_OUTCOME_UNKNOWN';

type Write = (service: VirtualService, n: number) => Promise<unknown>;
const put: Write = ({ client }, n) => kv(client).put(`k${n}`, '');
const briefPut: Write = ({ client }, n) => kv(client).put(`k${n}`, '', { timeout: 8000 });
const largePut: Write = ({ client }, n) => kv(client).put(`k${n}`, 'x'.repeat(200));
const remove: Write = ({ client }, n) => kv(client).delete(`k${n}`);
const increment: Write = ({ client }) => kv(client).increment('count');
const command: Write = ({ client }, n) => client.propose('k', plain(n));
const commandWithId: Write = ({ client }, n) => submit(client, withId(n));

async function warmUp(service: VirtualService): Promise<void> {
  await service.settle(Promise.all([command(service, 0), put(service, 0)]));
  service.calls.length = 0;
}

/** Makes the writes at once, and returns their outcomes. */
const send = (service: VirtualService, writes: Write[]): Promise<string[]> =>
  service.settle(outcomesOf(writes.map((write, n) => write(service, n))));

/** Answers the next calls that reach a node with these errors. */
function failNext(service: VirtualService, codes: (SynodError['code'] | undefined)[]): void {
  service.intercept = () => {
    const code = codes.shift();
    return code && new SynodError(code, 'Any words.');
  };
}

/** The number in each command that has reached a node, and 'run' for store writes. */
const arrived = ({ calls }: VirtualService): (number | string)[] => calls.map(({ n }) => n ?? 'run');

for (const [name, kinds] of Object.entries({
  'puts and commands': [put, commandWithId],
  'commands with and without an id': [command, commandWithId],
  'all kinds': [put, put, command, increment, commandWithId],
  'puts and commands with different timeouts': [put, briefPut, command],
}))
  test(`${name} take no longer than commands alone, in a burst and from callers that await them`, async () => {
    await using service = new VirtualService();
    await warmUp(service);
    service.delayMs = 50;
    const timeOf = async (writes: Write[], callers: number, rounds: number): Promise<number> => {
      const began = service.time.nowMs;
      const caller = async (first: number): Promise<void> => {
        for (let n = first; n < first + rounds; n++) await writes[n % writes.length](service, n);
      };
      await service.settle(Promise.all(range(callers).map(caller)));
      return service.time.nowMs - began;
    };
    for (const [callers, rounds] of [
      [400, 1],
      [20, 6],
    ]) {
      const [mixedMs, aloneMs] = [await timeOf(kinds, callers, rounds), await timeOf([command], callers, rounds)];
      assert.ok(mixedMs <= 1.15 * aloneMs, `${callers} callers took ${mixedMs} ms instead of ${aloneMs}`);
    }
  });

for (const [count, roundTrips] of [
  [200, 1],
  [1000, 2],
])
  test(`${count} puts and deletes in turn, and then a command, take ${roundTrips} round trips`, async () => {
    await using service = new VirtualService();
    await warmUp(service);
    service.delayMs = 50;
    const timeOf = async (writes: Write[]): Promise<number> => {
      const began = service.time.nowMs;
      assert.equal(new Set(await send(service, writes)), new Set(['ok']));
      return service.time.nowMs - began;
    };
    const roundTripMs = await timeOf([command]);
    const mixedMs = await timeOf([...range(count).map((n) => (n % 2 === 0 ? largePut : remove)), command]);
    assert.is(Math.round(mixedMs / roundTripMs), roundTrips);
  });

test('a command without an id stays ahead of later writes while the next node is silent in its handshake', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  // The service restores this method.
  HttpClient.prototype.upgrade = async ({ url }) => {
    if (url.port === '2') await new Promise((resolve) => setTimeout(resolve, 700)); // reason: virtual time
    return service.dial(Number(url.port));
  };
  failNext(service, ['ERR_SYNOD_NO_LEADER', 'ERR_SYNOD_NO_LEADER']);
  assert.equal(await send(service, [command, commandWithId]), ['ok', 'ok']);
  await service.time.pass(1000);
  assert.equal(arrived(service), [0, 1, 0, 1]);
});

test('after a lost answer, only the commands without an id are not repeated', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  failNext(service, new Array(4).fill(UNKNOWN));
  assert.equal(await send(service, [put, command, commandWithId, command]), ['ok', UNKNOWN, 'ok', UNKNOWN]);
  assert.equal(arrived(service), ['run', 1, 2, 3, 'run', 2]);
});

test('refused writes are repeated only if no later one may have been applied', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  const FULL = 'ERR_SYNOD_FULL';
  failNext(service, [FULL, undefined, FULL, FULL]);
  assert.equal(await send(service, [put, command, put, command]), [FULL, 'ok', 'ok', 'ok']);
  failNext(service, [FULL, UNKNOWN, FULL, FULL]);
  assert.equal(await send(service, [put, command, put, command]), [FULL, UNKNOWN, 'ok', 'ok']);
});

test('a slow node keeps its commands without an id, and the copies of the other writes apply once', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  service.delayMs = 600;
  assert.equal(await send(service, [increment, command, increment]), ['ok', 'ok', 'ok']);
  assert.equal(arrived(service).slice(0, 5), ['run', 1, 'run', 'run', 'run']);
  assert.is(await service.settle(increment(service, 0)), 3);
});

test('store writes leave a silent node, and stay ahead of later writes', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  service.intercept = ({ node }) => (node === 1 ? 'silence' : undefined);
  const [first, held] = [increment(service, 0), outcomesOf([command(service, 1)])];
  await service.time.pass(50);
  assert.equal(await service.settle(Promise.all([first, increment(service, 2)])), [1, 2]);
  assert.equal(await service.settle(held), [UNKNOWN]);
});

test('a store write whose reply the node has lost gets it from a repeat', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  failNext(service, ['ERR_SYNOD_REPLY_EVICTED']);
  assert.equal(await send(service, [put, command]), ['ok', 'ok']);
  assert.equal(arrived(service), ['run', 1, 'run']);
});

test('a full state refuses no delete together with a put', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  failNext(service, [undefined, 'ERR_SYNOD_STATE_FULL']);
  assert.equal(await send(service, [command, put, remove, command]), ['ok', 'ERR_SYNOD_STATE_FULL', 'ok', 'ok']);
});

test('a store write that expires between commands fails, and the next one knows the log time', async () => {
  await using service = new VirtualService();
  await warmUp(service);
  service.cluster.advance(60_000);
  assert.equal(await send(service, [put, command]), ['ERR_SYNOD_TIMEOUT', 'ok']);
  assert.equal(await send(service, [put, command]), ['ok', 'ok']);
});

test.run();
