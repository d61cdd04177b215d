/** A client session applies each command once and in order, across lost replies and restarts of the process. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../../src/client/remote/client.ts';
import { forged } from '../../../../src/coordinator/calls/errors.ts';
import { forgeryTest } from '../../../../src/coordinator/calls/forgery.ts';
import { kv } from '../../../../src/machine/kv/protocol/single-key.ts';
import { codeOf } from '../../../support/code-of.ts';
import { serve } from '../../../support/kv-endpoint.ts';
import { until } from '../../../support/until.ts';

const numberIn = (reply: Uint8Array): number | undefined => kv.decodeReply(reply).number;

const test = suite('client/remote/kv-session');

test('a session resumed in another process reports the last applied command', async () => {
  const { cluster, endpoint, url } = await serve();
  try {
    await using first = openClient({ url });
    const session = await first.session({ key: 'orders' });
    assert.equal([session.lastApplied, session.lastNumber], [0, 0]);
    const replies = await Promise.all([1, 2, 3].map((by) => session.propose(kv.increment('n', by))));
    assert.equal(replies.map(numberIn), [1, 3, 6]);
    await using second = openClient({ url });
    const resumed = await second.session({ token: session.token });
    assert.equal([resumed.lastApplied, resumed.lastNumber], [3, 3]);
    // A late command from before the resume must not be applied, because it could be out of order or a duplicate.
    assert.is(await codeOf(session.propose(kv.increment('n', 99))), 'ERR_SYNOD_SESSION_EXPIRED');
    assert.is(numberIn(await resumed.propose(kv.increment('n', 4))), 10);
    const third = await first.session({ token: session.token });
    assert.equal([third.lastApplied, await codeOf(resumed.propose(kv.get('n')))], [4, 'ERR_SYNOD_SESSION_EXPIRED']);
    third.close();
    const { commands } = cluster;
    await until(() => cluster.commands > commands);
    assert.is(await codeOf(second.session({ token: session.token })), 'ERR_SYNOD_SESSION_EXPIRED');
    assert.is(await codeOf(third.propose(kv.get('n'))), 'ERR_SYNOD_CLOSED');
    assert.is(await codeOf(second.session({ token: 'nonsense' })), 'ERR_SYNOD_CONFIG');
  } finally {
    await endpoint.close(10);
  }
});

test('the caller may reuse the buffer of a command at once', async () => {
  const { endpoint, url } = await serve();
  try {
    await using client = openClient({ url });
    const session = await client.session();
    const buffer = Buffer.from(kv.increment('n', 1));
    const reply = session.propose(buffer);
    buffer.set(kv.increment('n', 9));
    assert.is(numberIn(await reply), 1);
  } finally {
    await endpoint.close(10);
  }
});

test('only one of several concurrent resumes can continue the session', async () => {
  const { endpoint, url } = await serve();
  try {
    await using client = openClient({ url });
    const { token } = await client.session();
    const sessions = await Promise.all([1, 2, 3, 4].map(() => client.session({ token })));
    const codes = await Promise.all(sessions.map((session) => codeOf(session.propose(kv.increment('n')))));
    assert.is(codes.filter((code) => code === 'none').length, 1);
    assert.is((await client.session({ token })).lastApplied, 1);
  } finally {
    await endpoint.close(10);
  }
});

test('a session stops after an unknown outcome, and resuming it reveals the outcome', async () => {
  const { target, endpoint, url } = await serve();
  try {
    await using client = openClient({ url, timeout: 2000 });
    const session = await client.session();
    await session.propose(kv.increment('n'));
    target.lostAnswers = 1000;
    const both = [session.propose(kv.increment('n')), session.propose(kv.increment('n'))].map(codeOf);
    assert.equal(await Promise.all(both), ['ERR_SYNOD_OUTCOME_UNKNOWN', 'ERR_SYNOD_OUTCOME_UNKNOWN']);
    target.lostAnswers = 0;
    assert.is(await codeOf(session.propose(kv.increment('n'))), 'ERR_SYNOD_OUTCOME_UNKNOWN');
    const resumed = await client.session({ token: session.token });
    assert.is(resumed.lastApplied, 2);
    assert.is(numberIn(await resumed.propose(kv.increment('n'))), 3);
  } finally {
    await endpoint.close(10);
  }
});

test('the number of a definitely rejected command is used again', async () => {
  const { endpoint, url } = await serve();
  try {
    await using client = openClient({ url });
    const session = await client.session();
    assert.is(await codeOf(session.propose(new Uint8Array(1 << 17))), 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
    assert.is(session.lastNumber, 0);
    assert.is(numberIn(await session.propose(kv.increment('n'))), 1);
    for (let n = 2; n <= 250; n++) await session.propose(kv.increment('n'));
    assert.is((await client.session({ token: session.token })).lastApplied, 250);
  } finally {
    await endpoint.close(10);
  }
});

test('a long session passes the guard of reserved keys, and so do the writes that share its requests', async () => {
  const { target, endpoint, url } = await serve();
  const isForged = forgeryTest('kv', undefined);
  const propose = target.propose.bind(target);
  target.propose = (key, command, options) =>
    isForged(command, 0, command.length) ? Promise.reject(forged()) : propose(key, command, options);
  try {
    await using client = openClient({ url });
    const session = await client.session({ key: 'n' });
    for (let n = 1; n <= 101; n++) await session.propose(kv.increment('n'));
    assert.is(numberIn(await client.propose('n', kv.increment('n'))), 102);
  } finally {
    await endpoint.close(10);
  }
});

test.run();
