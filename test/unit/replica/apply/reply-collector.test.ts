/** Collecting replies leaves every session's stored replies as storing each one does. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BATCH_COMMANDS_MAX, SESSION_INFLIGHT_MAX } from '../../../../src/base/limits.ts';
import { ReplyCollector } from '../../../../src/replica/apply/reply-collector.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { REPLY_OK, REPLY_TOO_LARGE } from '../../../../src/rings/layout.ts';

const test = suite('replica/apply/reply-collector');

function tableOfTwo() {
  const table = new SessionTable();
  return { table, places: [1, 2].map((nonce) => table.lookup(table.open(nonce, 0, 0))) };
}

/** Stores `count` replies in both ways, in groups of `groupSize`. `replyAt` returns a reply's session and length. */
function compare(count: number, groupSize: number, replyAt: (n: number) => [session: number, length: number]) {
  const [{ table: single, places }, { table: collected }] = [tableOfTwo(), tableOfTwo()];
  const collector = new ReplyCollector(collected);
  const reply = new Int32Array(1024);
  for (let n = 0; n < count; n++) {
    const [session, length] = replyAt(n);
    const status = length === 0 && n % 2 === 0 ? REPLY_TOO_LARGE : REPLY_OK;
    for (let i = 0; 4 * i < length; i++) reply[i] = n + i;
    single.remember(places[session], reply, length, status);
    collector.add(places[session], reply, length, status);
    if ((n + 1) % groupSize === 0) collector.flush();
  }
  collector.flush();
  for (const place of places) {
    const [one, other] = [single, collected].map((table) => Buffer.from(table.replies(place).image().buffer));
    assert.ok(one.equals(other));
  }
}

test('replies of every short length keep their order among long ones and those of another session', () => {
  compare(2000, BATCH_COMMANDS_MAX, (n) => [n % 11 < 8 ? 0 : 1, n % 17 === 0 ? 4000 : n % 71]);
});

test('a whole group of the longest collected replies fits', () => {
  for (let length = 48; length <= 64; length++) compare(200, BATCH_COMMANDS_MAX, () => [1, length]);
});

test('the same replies are evicted, wherever a pause ends a group', () => {
  for (const groupSize of [1, 7, BATCH_COMMANDS_MAX]) {
    compare(3 * SESSION_INFLIGHT_MAX, groupSize, (n) => [0, n % 13]);
    compare(6000, groupSize, (n) => [0, n % 3 === 0 ? 4000 : n % 13]);
  }
});

test.run();
