/** Each reason why RDMA is not used gives one warning, with its remedy. */
import { constants } from 'node:os';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { UpgradeFailure } from '../../../../src/transport/channel/mailbox-session.ts';
import { RdmaWarnings } from '../../../../src/transport/channel/rdma-warnings.ts';

const { ENOMEM, EPERM } = constants.errno;
const LOCKED_BYTES = 8.5 * 2 ** 20;

function start(limit?: number) {
  const messages: string[] = [];
  const warnings = new RdmaWarnings({
    lockedMemoryLimit: () => limit,
    warn: (text) => messages.push(text),
  });
  const fail = (memberIndex: number, failure: Partial<UpgradeFailure>): void =>
    warnings.onLinkFailed(
      { stage: 'use', error: 0, detail: 'ECONNRESET', wasStable: false, ...failure },
      { memberIndex, address: `192.0.2.${memberIndex}`, lockedBytes: LOCKED_BYTES },
    );
  return { messages, warnings, fail };
}

const test = suite('transport/channel/rdma-warnings');

test('the locked-memory limit is named once for all peers and the provider', () => {
  for (const error of [-ENOMEM, -EPERM]) {
    const { messages, warnings, fail } = start(8 * 2 ** 20);
    for (const member of [1, 2, 1]) fail(member, { stage: 'open', error });
    warnings.onProviderFailed({ state: 'failed', why: 'no memory', error }, LOCKED_BYTES);
    assert.is(messages.length, 1);
    assert.match(messages[0], /limit is 8192 KiB, and each peer needs 9 MiB.*ulimit -l/);
  }
});

test('without a limit, a lack of memory is reported as it is', () => {
  const { messages, fail } = start();
  fail(1, { stage: 'open', error: -ENOMEM });
  assert.match(messages.join(), 'ENOMEM');
  assert.not.match(messages.join(), 'ulimit');
});

test('that this node or a peer has no RDMA is reported', () => {
  const { messages, warnings, fail } = start();
  warnings.onNoAddon();
  warnings.onProviderFailed({ state: 'failed', why: 'libfabric is not installed' }, LOCKED_BYTES);
  fail(1, { stage: 'agree' });
  assert.is(messages.length, 3);
});

test('a peer is reported once, and again only after its link has lasted', () => {
  const { messages, fail } = start();
  for (const stage of ['use', 'prove', 'use'] as const) for (const member of [1, 2]) fail(member, { stage });
  assert.is(messages.length, 2);
  assert.match(messages[1], /192\.0\.2\.2 failed.*ECONNRESET/);
  fail(1, { wasStable: true });
  assert.is(messages.length, 3);
});

test.run();
