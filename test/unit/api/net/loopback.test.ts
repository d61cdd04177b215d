/** Tests which hosts count as loopback. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isLoopback } from '../../../../src/api/net/loopback.ts';

const test = suite('api/net/loopback');

test('loopback addresses are recognized, also as a dual-stack socket reports them', () => {
  for (const host of ['127.0.0.1', '127.8.9.1', '::1', 'localhost', '::ffff:127.0.0.1'])
    assert.ok(isLoopback(host), host);
});

test('other addresses, and names that only look like loopback, are not', () => {
  const addresses = ['', '0.0.0.0', '::', '10.0.0.1', '128.0.0.1', '::ffff:10.0.0.1', '1127.0.0.1'];
  for (const host of [...addresses, 'node-1', '127.example.org', '127.0.0.1.example.org', 'localhost.example.org'])
    assert.not(isLoopback(host), host);
});

test.run();
