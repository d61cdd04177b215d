import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { IssuedLedger } from '../../../../src/cli/load/issued-ledger.ts';

const test = suite('cli/load/issued-ledger');

test('digests are known from the last acknowledged command to the last issued one', () => {
  const ledger = new IssuedLedger(3);
  for (const digest of [11, 22, 33]) ledger.issue(digest);
  ledger.acknowledge();
  assert.equal([ledger.issued, ledger.acknowledged, ledger.unknown], [3, 1, 2]);
  assert.equal(
    [1, 2, 3].map((count) => ledger.digestAt(count)),
    [11, 22, 33],
  );
  assert.throws(() => ledger.digestAt(0), /between the acknowledged and the issued/);
  assert.throws(() => ledger.digestAt(4), /between the acknowledged and the issued/);
});

test('the digest of no commands is 0', () => {
  const ledger = new IssuedLedger(1);
  assert.is(ledger.digestAt(0), 0);
  assert.is(ledger.digest, 0);
});

test('the ledger keeps working after its ring wraps', () => {
  const ledger = new IssuedLedger(5);
  for (let number = 1; number <= 1000; number++) {
    ledger.issue(number * 7);
    if (number > 5) ledger.acknowledge();
    assert.is(ledger.digestAt(ledger.acknowledged), ledger.acknowledged * 7);
  }
  assert.is(ledger.digest, 7000);
  assert.is(ledger.unknown, 5);
});

test('issuing beyond the capacity, or acknowledging more than was issued, throws', () => {
  const ledger = new IssuedLedger(1);
  assert.throws(() => ledger.acknowledge(), /issued before/);
  ledger.issue(1);
  assert.throws(() => ledger.issue(2), /must fit in the ledger/);
});

test.run();
