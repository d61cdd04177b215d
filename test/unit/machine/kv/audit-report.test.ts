/** Tests the encoding of an audit report and its digest. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { decodeReport, mixDigest, REPORT_QUERY, reportQuery } from '../../../../src/machine/kv/audit-report.ts';

const test = suite('machine/kv/audit-report');

test('a report decodes counts and numbers beyond 32 bits', () => {
  const words = Int32Array.of(1, 3, 42, 0, -1, 1, 5, 2, -77, 0);
  assert.equal(decodeReport(new Uint8Array(words.buffer)), {
    outOfOrder: 3,
    clients: [{ client: 42, count: 2 ** 33 - 1, lastNumber: 2 ** 33 + 5, digest: -77 }],
  });
});

test('the audit query starts with its own operation byte', () => assert.is(reportQuery()[0], REPORT_QUERY));

// The digest must reflect the order, the contents and the lengths of commands.

const mix = (...commands: number[][]): number =>
  commands.reduce((digest, words) => mixDigest(digest, Int32Array.from(words), 0, 4 * words.length), 0);

test('the digest depends on the order of commands', () => assert.is.not(mix([1], [2]), mix([2], [1])));
test('the digest depends on every word', () => assert.is.not(mix([1, 2, 3]), mix([1, 2, 4])));
test('the digest depends on the boundaries between commands', () => assert.is.not(mix([1], [2, 3]), mix([1, 2], [3])));
test('the digest ignores the bytes around a command', () => {
  assert.is(mixDigest(5, Int32Array.of(9, 1, 2, 9), 1, 8), mixDigest(5, Int32Array.of(1, 2), 0, 8));
});

test.run();
