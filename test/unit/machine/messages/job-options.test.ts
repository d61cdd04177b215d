/** What `enqueue` takes and returns, before and from JOB_GROUPS_FROM. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { ANN, MessageShard } from '../../../support/message-shards.ts';

const machine = defineMachine({
  state: 'store',
  query: () => null,
  apply: (_state, options: object, { enqueue }) => [enqueue('mails', 1, options), enqueue('mails', 2, options)],
});

const test = suite('machine/messages/job-options');

test('enqueue returns an id for each job, and checks its group', () => {
  const shard = new MessageShard(machine, 0, 1).withLatestRules();
  const ids = [{}, { group: 'ann' }, { group: undefined }].flatMap(
    (options) => shard.propose(ANN, options) as unknown[],
  );
  assert.is(new Set(ids.filter((id) => typeof id === 'string')).size, 6);
  for (const group of ['', 7, 'a\0', 'x'.repeat(257)]) assert.throws(() => shard.propose(ANN, { group }));
  shard.relayTo(shard);
  assert.is(shard.countJobs('mails'), 6);
});

test('an old log replays without ids and groups', () => {
  const shard = new MessageShard(machine, 0, 1);
  assert.equal(shard.propose(ANN, {}), [null, null]);
  assert.throws(() => shard.propose(ANN, { group: 'ann' }), /expected { delayMs }, got { group: 'ann' }/);
});

test.run();
