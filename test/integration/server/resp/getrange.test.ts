/** GETRANGE reads only its bytes if it is a query, and has the same reply in the log and in a transaction. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES } from '../../../../src/base/rules.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { KV_MALFORMED, KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { closeEndpoints, exchange, pipeline, serve } from '../../../support/redis-endpoint.ts';

const VALUE = 'abcdefghij';
const INDEXES = [-(2n ** 63n), -11n, -10n, -9n, -3n, -2n, -1n, 0n, 1n, 2n, 3n, 5n, 9n, 10n, 2n ** 63n - 1n];

function expected(value: string, first: bigint, last: bigint): string {
  const inRange = (_: string, at: number): boolean => {
    const [from, to] = [first, last].map((index) => (index < 0n ? BigInt(value.length) + index : index));
    return at >= from && (at <= to || at === 0) && !(last < 0n && first < 0n && first > last);
  };
  const text = [...value].filter(inRange).join('');
  return `$${text.length}\r\n${text}\r\n`;
}

const test = suite('server/resp/getrange');
test.after.each(closeEndpoints);

test('every pair of indexes has one reply, as a query, behind a write and in MULTI', async () => {
  const { port } = await serve();
  for (const select of ['SELECT 0', 'SELECT 1']) {
    await exchange(port, pipeline(select, `SET full ${VALUE}`, ['SET', 'empty', '']));
    for (const key of ['full', 'empty', 'absent']) {
      const pairs = INDEXES.flatMap((first) => INDEXES.map((last) => [first, last]));
      const lines = pairs.map(([first, last]) => `GETRANGE ${key} ${first} ${last}`);
      const replies = pairs.map(([first, last]) => expected(key === 'full' ? VALUE : '', first, last)).join('');
      assert.is(await exchange(port, pipeline(select, ...lines)), `+OK\r\n${replies}+OK\r\n`);
      assert.is(await exchange(port, pipeline(select, 'SET other x', ...lines)), `+OK\r\n+OK\r\n${replies}+OK\r\n`);
      assert.ok((await exchange(port, pipeline(select, 'MULTI', ...lines, 'EXEC'))).endsWith(`${replies}+OK\r\n`));
    }
  }
});

test('the shard sends only the bytes of the range', async () => {
  const { port, target } = await serve();
  const value = Array.from({ length: 10_000 }, (_, n) => `${n},`).join('');
  await exchange(port, pipeline(['SET', 'k', value]));
  const { read } = target;
  const sizes: number[] = [];
  target.read = async (...call) => {
    const reply = await read(...call);
    sizes.push(reply.length);
    return reply;
  };
  assert.is(await exchange(port, pipeline('GETRANGE k 1001 4000')), `$3000\r\n${value.slice(1001, 4001)}\r\n+OK\r\n`);
  assert.equal(sizes, [32 + 3000]);
});

test('a command that holds a slice is malformed, as it is for 0.13', () => {
  const cluster = new KvCluster().logRules(LATEST_RULES);
  const payload = encodeAtomic([], [item.slice(Buffer.from('k'), 0, 1)]);
  assert.equal([cluster.apply('k', payload)[0], cluster.query('k', payload)[0]], [KV_MALFORMED, KV_OK]);
});

test.run();
