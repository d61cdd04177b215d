/** Nodes whose members have host names, against a double of `dns.lookup` that the test can hold. */
import dns from 'node:dns';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { kv, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: slow host names');
const timeout = 60_000;

type Done = (error: Error | null, addresses: dns.LookupAddress[]) => void;

/** Every name under `.test` resolves to loopback, unless it is in `slow`. Its lookups then stay in `held`. */
function replaceLookup() {
  const { lookup } = dns;
  const slow = new Set<string>();
  const held: { host: string; done: Done }[] = [];
  const double = (host: string, options: dns.LookupAllOptions, done: Done): void => {
    if (!host.endsWith('.test')) lookup(host, options, done);
    else if (slow.has(host)) held.push({ host, done });
    else setImmediate(done, null, [{ address: '127.0.0.1', family: 4 }]);
  };
  Object.assign(dns, { lookup: double });
  const fail = (): void => {
    for (const { done } of held.splice(0)) done(Object.assign(new Error('timed out'), { code: 'EAI_AGAIN' }), []);
  };
  const restore = (): void => {
    Object.assign(dns, { lookup });
    fail();
  };
  return { slow, held, fail, [Symbol.dispose]: restore };
}

test('a name that hangs has one lookup in the process, is blamed in the log, and keeps no other node apart', async () => {
  using names = replaceLookup();
  const directory = mkdtempSync(join(tmpdir(), 'synod-names-'));
  using _files = { [Symbol.dispose]: () => rmSync(directory, { recursive: true, force: true }) };
  const ports = await freePorts(4);
  const members = [1, 2, 3].map((id) => ({ id, host: `node-${id}.test`, port: ports[id - 1] }));
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, warn: (_: object, text: string) => void warnings.push(text), error() {} };
  const open = (id: number) =>
    openNode({
      ...{ id, members, listen: `127.0.0.1:${ports[id - 1]}`, directory: join(directory, `${id}`) },
      ...{ bootstrap: true, insecure: true, shards: 1, workers: 1, spinUs: 0, logger },
      ...(id === 1 && { client: { listen: `127.0.0.1:${ports[3]}` } }),
    });
  const [first, second, third] = await Promise.all([1, 2, 3].map(open));
  await using _first = first;
  await Promise.all([first, second, third].map((node) => node.ready(timeout)));

  // The name of node 2 hangs as well, so only its last known address can lead to it.
  names.slow.add('node-2.test').add('node-3.test');
  await Promise.all([third.close(), second.close()]);
  await using _restarted = await open(2);
  await using client = openClient({
    url: [`http://node-3.test:${ports[2]}`, `http://127.0.0.1:${ports[3]}`],
    timeoutMs: timeout,
  });
  assert.is(await kv(client).increment('n'), 1);

  const isBlamed = (problem: string) => () =>
    warnings.some((text) => text.includes(`lookup of node-3.test, the name of node 3, ${problem}`));
  await until(isBlamed('takes more than'));
  assert.equal(names.held.map(({ host }) => host).sort(), ['node-2.test', 'node-3.test']);
  names.fail();
  await until(isBlamed('failed with EAI_AGAIN'));
});

test.run();
