/** The outbox. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { OUTBOX_ACTIONS_MAX } from '../../../src/base/limits.ts';
import { M_AUX, M_KIND, M_TO } from '../../../src/paxos/message.ts';
import { A_OP, Outbox, SEND } from '../../../src/paxos/outbox.ts';

const test = suite('paxos/outbox');

test('actions are returned in order, without stale fields from earlier use', () => {
  const outbox = new Outbox();
  outbox.words[outbox.begin(SEND, 3, 1) + M_AUX] = 7;
  outbox.clear();
  outbox.begin(SEND, 4, 2);
  outbox.begin(SEND, 5, 6);
  assert.is(outbox.count, 2);
  assert.equal([outbox.words[outbox.at(0) + M_KIND], outbox.words[outbox.at(0) + M_AUX]], [4, 0]);
  assert.equal([outbox.words[outbox.at(1) + A_OP], outbox.words[outbox.at(1) + M_TO]], [SEND, 6]);
});

test('exceeding the capacity throws', () => {
  const outbox = new Outbox();
  for (let n = 0; n < OUTBOX_ACTIONS_MAX; n++) outbox.begin(SEND, 1, 1);
  assert.not(outbox.hasRoom(1));
  assert.throws(() => outbox.begin(SEND, 1, 1), /overflow/);
});

test('an action that is not there cannot be read', () =>
  assert.throws(() => new Outbox().at(0), /action index must be inside/));

test.run();
