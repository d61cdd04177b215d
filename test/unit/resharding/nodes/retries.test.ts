/** Whom a node blames when its pause reaches the deadline. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { AboutCluster, ReshardReport } from '../../../../src/coordinator/membership/description.ts';
import { overdue, Retries } from '../../../../src/resharding/nodes/retries.ts';

const test = suite('resharding/nodes/retries');

const at = (step: ReshardReport['step']): { reshard: ReshardReport } => ({
  reshard: { step, shards: 3, machine: 'kv', run: 1, nonce: 1, ...(step !== 'asking' && { attempt: 7 }) },
});
const SERVES_AGAIN = { wish: { shards: 3, obstacle: 'the restart of node 3' } };
const NO_LINK = 'waiting for a link to node 1';

/** Returns the warning of node 2, whose last poll had these answers from the nodes 1 and 3. */
function warning(step: ReshardReport['step'], first: object | undefined, third: object, detail = NO_LINK): string {
  const answers = [first, third].map((about, index) => ({ id: 2 * index + 1, about: about as AboutCluster }));
  return new Retries(2, undefined).note(overdue(at(step).reshard, answers, detail, detail.startsWith('waiting')));
}

test('the stuck member is named, however far another one has come in giving up', () => {
  for (const first of [at('captured'), undefined, SERVES_AGAIN])
    assert.match(warning('captured', first, at('asking')), /waiting for node 3 to capture .* restart node 3\.$/);
  assert.match(warning('built', undefined, at('captured')), /waiting for node 3 to write .* restart node 3\.$/);
  assert.match(warning('asking', SERVES_AGAIN, { wish: { shards: 3 } }), /node 3 to pause\..* restart node 3\.$/);
});

test('a wait for a link or a silent member needs no restart', () => {
  for (const first of [at('asking'), undefined])
    assert.match(warning('asking', first, at('asking')), /a link to node 1\..* when all members are ready\.$/);
});

test('a node whose own step has used up the time asks for its own restart', () => {
  assert.match(warning('captured', at('built'), at('captured'), 'writing'), /was writing\..* restart this node\.$/);
});

test.run();
