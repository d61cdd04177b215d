/** Packed puts have the results, the state and the history of the same puts sent one by one. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes } from '../../../src/api/codecs/codecs.ts';
import { PACKED_TTLS_FROM } from '../../../src/base/rules.ts';
import { kv } from '../../../src/store/open.ts';
import { KV_PUTS } from '../../../src/wire/kv/layout.ts';
import { codeOf } from '../../support/code-of.ts';
import type { KvProcess } from '../../support/kv-cluster.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('store/put-packer');

/** Gives a process the hooks of an embedded handle, and records the length of its longest pack. */
function packing(host: KvProcess, packBytesMax: number) {
  const propose = host.propose.bind(host);
  let flush: (() => void) | undefined;
  const packer = Object.assign(host, {
    packBytesMax,
    longest: 0,
    beforeNextCommand: (next: () => void) => {
      flush = next;
    },
  });
  host.propose = (key, command, options) => {
    flush?.();
    if (command[0] === KV_PUTS) packer.longest = Math.max(packer.longest, command.length);
    return propose(key, command, options);
  };
  return packer;
}

const key = fc.constantFrom(
  'a',
  'b',
  'c',
  '{t}a',
  '{t}b',
  'é',
  '😀',
  '',
  '\ud83d',
  '\ude00',
  'k'.repeat(400),
  `{t}${'k'.repeat(1022)}`,
);
const value = fc.constantFrom('', 'x', 'xyz', 'ü', '\ud83d', '\ude00', 'v'.repeat(300), 'ü'.repeat(7000));
const call = fc.record({
  kind: fc.constantFrom('put', 'put', 'put', 'put', 'bytes', 'ttl', 'ttl', 'timeout', 'aborted', 'delete'),
  key,
  value,
});

test('any mix of calls in one job gives the same results with and without packs', async () => {
  let packed = 0;
  const calls = fc.array(call, { minLength: 20, maxLength: 80 });
  const property = fc.property(
    calls,
    fc.constantFrom(1024, 65_536),
    fc.boolean(),
    async (list, bytesMax, isSidecar) => {
      const run = async (host: KvProcess): Promise<unknown> => {
        const [texts, raws] = [kv(host), kv(host, { codec: bytes })];
        await texts.clear('');
        const outcomes = list.map(({ kind, key: name, value: text }, i) => {
          if (kind === 'ttl') return texts.put(name, text, { ttlMs: (1 + i) * 1e8 });
          if (kind === 'delete') return texts.delete(name);
          if (kind === 'aborted') return texts.put(name, text, { signal: AbortSignal.abort() });
          if (kind !== 'bytes') return texts.put(name, text, kind === 'timeout' ? { timeout: 60_000 } : undefined);
          const buffer = Buffer.from(text);
          const put = raws.put(name, buffer);
          buffer.fill(0);
          return put;
        });
        return [
          await Promise.all(outcomes.map((one) => one.catch(({ code }) => code))),
          await texts.list('').toArray(),
          await Promise.all(
            list.map(({ key: name }) => texts.ttl(name).then((ms) => Math.round(Number(ms) / 1e8), String)),
          ),
        ];
      };
      const open = (): KvProcess => new KvCluster(2, true, isSidecar).logRules(PACKED_TTLS_FROM).process();
      const host = packing(open(), bytesMax);
      assert.equal(await run(host), await run(open()));
      assert.ok(host.longest <= bytesMax);
      if (host.longest > 0) packed += 1;
    },
  );
  await fc.assert(property, { seed: 40, numRuns: 60, endOnFailure: true });
  assert.ok(packed > 10);
});

test('a batch takes one command per 256 puts', async () => {
  const entries = Array.from({ length: 513 }, (_, i): [string, string] => [`${i}`, 'x']);
  const cluster = new KvCluster();
  const store = kv(packing(cluster.process(), 65_536));
  await store.clear('');
  const { commands } = cluster;
  assert.equal(
    await store.putMany(entries),
    entries.map((_, i) => i + 1),
  );
  assert.is(cluster.commands - commands, 3);
});

test('puts with a time to live are packed', async () => {
  const entries = Array.from({ length: 100 }, (_, i): [string, string] => [`${i}`, 'x']);
  const cluster = new KvCluster().logRules(PACKED_TTLS_FROM);
  const store = kv(packing(cluster.process(), 65_536));
  await store.putMany(entries, { ttlMs: 1e8 });
  assert.equal([cluster.commands, await store.count('')], [2, 100]);
  cluster.advance(1e8);
  assert.is(await store.count(''), 0);
});

test('the TTLs count in the size of a pack', async () => {
  const host = packing(new KvCluster().logRules(PACKED_TTLS_FROM).process(), 1024);
  await Promise.all(Array.from({ length: 300 }, (_, i) => kv(host).put('k', '', i % 90 === 89 ? { ttlMs: 1e8 } : {})));
  await kv(host).putMany(Array(300).fill(['k', '']), { ttlMs: 1e8 });
  assert.ok(host.longest > 512 && host.longest <= 1024, `${host.longest}`);
});

test('collected puts leave one by one if a resharding begins before they are sent', async () => {
  const host = packing(new KvCluster().logRules(PACKED_TTLS_FROM).process(), 65_536);
  const puts = [...'abcd'].map((name) => kv(host).put(name, 'x', { ttlMs: 1e8 }));
  host.packBytesMax = 0;
  assert.equal([await Promise.all(puts), host.longest], [[1, 2, 3, 4], 0]);
  assert.ok(Number(await kv(host).ttl('d')) <= 1e8);
});

test('every put of a pack whose reply is lost has an unknown outcome', async () => {
  const host = packing(new KvCluster().process(), 65_536);
  await kv(host).clear('');
  host.lostAnswers = 2;
  const codes = await Promise.all([...'abcd'].map((name) => codeOf(kv(host).put(name, 'x'))));
  assert.equal(codes, Array(4).fill('ERR_SYNOD_OUTCOME_UNKNOWN'));
});

test.run();
