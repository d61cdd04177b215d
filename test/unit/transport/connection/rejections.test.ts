/** Every refusal is counted; what was just said is not said again. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type PeerRejection, PeerRejections } from '../../../../src/transport/connection/rejections.ts';
import {
  createLinkStatus,
  LinkStatusWriter,
  readLinkStatus,
  STRANGERS_LINE,
} from '../../../../src/transport/link-status.ts';

const test = suite('transport/connection/rejections');

function make() {
  const block = createLinkStatus();
  const clock = { ms: 0 };
  const messages: string[] = [];
  const member = new LinkStatusWriter(block, 1);
  const strangers = new LinkStatusWriter(block, STRANGERS_LINE);
  const refusals = new PeerRejections(
    (index) => (index === 1 ? member : strangers),
    (index) => index + 6,
    (_refusal, message) => messages.push(message),
    () => clock.ms,
  );
  const add = (change: Partial<PeerRejection> = {}): void =>
    refusals.add({ memberIndex: -1, isByPeer: false, address: '10.0.0.9', reason: 'notSynod', detail: '', ...change });
  return { block, clock, messages, add };
}

test('a flood from one address is counted in full and reported once', () => {
  const { block, messages, add } = make();
  for (let i = 0; i < 1000; i++) add();
  assert.is(readLinkStatus(block, STRANGERS_LINE).refusals, 1000);
  assert.is(messages.length, 1);
  assert.match(messages[0], /An unidentified client at 10\.0\.0\.9 was refused: a client that is not a Synod node/);
});

test('a different reason, address or side is logged at once, and the same one again after a while', () => {
  const { messages, clock, add } = make();
  add();
  add({ reason: 'slow' });
  add({ address: '10.0.0.8' });
  add({ memberIndex: 1, isByPeer: true, reason: 'shards', detail: 'it has 5, here are 4' });
  assert.is(messages.length, 4);
  assert.match(messages[3], /Node 7 at .* refused this node: the shard counts differ \(it has 5, here are 4\)\./);
  add();
  assert.is(messages.length, 4);
  clock.ms += 5000;
  add();
  assert.is(messages.length, 5);
});

test('a flood from many addresses shares one entry, so memory stays bounded', () => {
  const { block, messages, add, clock } = make();
  for (let i = 0; i < 10_000; i++) add({ address: `10.1.${i >> 8}.${i & 255}` });
  assert.is(readLinkStatus(block, STRANGERS_LINE).refusals, 10_000);
  assert.ok(messages.length <= 258, `${messages.length} messages`);
  clock.ms += 5000;
  add({ address: 'new' });
  assert.ok(messages.length <= 259);
});

test('members and unidentified clients are counted separately', () => {
  const { block, add } = make();
  add({ memberIndex: 1, reason: 'oldBoot' });
  assert.is(readLinkStatus(block, 1).reason, 'oldBoot');
  assert.is(readLinkStatus(block, STRANGERS_LINE).refusals, 0);
});

test.run();
