/** SETs with a time to live share commands like plain ones, and have the replies and effects of the general path. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { closeEndpoints, exchange, pipeline, serve } from '../../../support/redis-endpoint.ts';

const DAY_MS = 86_400_000;
const PACKED = [
  'SET a 1',
  'SET b 2 EX 86400',
  'set c 3 px 172800000',
  'SET d 4',
  'SETEX e 259200 5',
  'PSETEX f 8640000000 6',
  'SET g 7',
];
const KEYS = [...'abcdefg'];

const test = suite('server/resp/set-pipeline');
test.after.each(closeEndpoints);

/** Returns the values of the keys, and the days that each has left. */
async function contentOf(port: number): Promise<unknown> {
  const ttls = (await exchange(port, pipeline(...KEYS.map((key) => `PTTL ${key}`)))).match(/-?\d+/g) ?? [];
  const days = ttls.map((ms) => (Number(ms) < 0 ? Number(ms) : Math.round(Number(ms) / DAY_MS)));
  return [await exchange(port, pipeline(['MGET', ...KEYS])), days];
}

/** The second server has no room for a pack. */
async function serveBoth() {
  const servers = await Promise.all([serve(), serve()]);
  servers[1].target.packBytesMax = 0;
  return servers;
}

test('consecutive SETs are one command, and each keeps its own time', async () => {
  const values = `*7\r\n${KEYS.map((_, i) => `$1\r\n${i + 1}\r\n`).join('')}+OK\r\n`;
  for (const [i, { port, cluster }] of (await serveBoth()).entries()) {
    assert.is(await exchange(port, pipeline(...PACKED)), '+OK\r\n'.repeat(8));
    assert.is(cluster.commands, [1, 7][i]);
    assert.equal(await contentOf(port), [values, [-1, 1, 2, -1, 3, 100, -1]]);
  }
});

test('a lone SET, and unusual times, options and sizes, end as they do without packs', async () => {
  const lines = [
    ...['0', '-1', '01', '1.5', 'x', '999999999999999', '9223372036854775807'].flatMap((time) => [
      `SET a ${time} EX ${time}`,
      `PSETEX b ${time} ${time}`,
    ]),
    ...['SET c 1 EX 86400', 'GET c', 'SET c 2 NX GET', 'SET d 1 EXAT 1', 'SET d 1 XY 5', 'SETRANGE e 1 x'],
    ['SETEX', '', '86400', 'x'],
    ...[65_400, 65_480, 65_520].map((size) => ['SETEX', 'f', '86400', 'x'.repeat(size)]),
  ];
  const [packed, alone] = await serveBoth();
  assert.is(await exchange(packed.port, pipeline(...lines)), await exchange(alone.port, pipeline(...lines)));
  assert.equal(await contentOf(packed.port), await contentOf(alone.port));
});

test.run();
