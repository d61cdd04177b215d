/** How a new node derives the routing rule from its peers' hellos, and which calls wait for that. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../../src/api/routing.ts';
import { type AgreedKeys, FeatureNegotiation } from '../../../../src/coordinator/membership/feature-negotiation.ts';
import { codeOf } from '../../../support/code-of.ts';

const ROUTING = { shards: 64, byTag: false };

function meet(routesByTag: boolean | undefined, others = [1, 3]) {
  const directory: AgreedKeys & { routesByTag: boolean | undefined } = {
    routesByTag,
    decideRouting(byTag) {
      this.routesByTag = byTag;
    },
  };
  return { directory, accord: new FeatureNegotiation(ROUTING, others, directory) };
}

const test = suite('coordinator/membership/feature-negotiation');

test('new nodes route by hash tag once each has heard from all others', () => {
  const { accord, directory } = meet(undefined);
  assert.is(accord.heard(1, 'open'), undefined);
  assert.is(accord.heard(1, 'open'), undefined);
  assert.ok(accord.isOpen);
  assert.is(accord.heard(3, 'open'), 'tag');
  assert.equal([accord.isOpen, directory.routesByTag], [false, true]);
  assert.is(accord.shardOf('{a}b'), accord.shardOf('{a}c'));
  assert.is(accord.heard(3, 'tag'), undefined, 'nothing more is decided');
});

test('a new node adopts the routing rule of the first member that has decided', () => {
  for (const decided of ['tag', 'plain'] as const) {
    const { accord, directory } = meet(undefined);
    accord.heard(1, 'open');
    assert.is(accord.heard(3, decided), decided);
    assert.is(directory.routesByTag, decided === 'tag');
    assert.is(accord.shardOf('{a}b'), shardOf('{a}b', { ...ROUTING, byTag: decided === 'tag' }));
  }
});

test('a stored routing rule applies at once, and a sole new node routes by hash tag', () => {
  assert.equal(meet(false).accord.routing, { shards: 64, byTag: false });
  assert.equal(meet(true).accord.routing, { shards: 64, byTag: true });
  assert.equal(meet(undefined, []).accord.routing, { shards: 64, byTag: true });
});

test("until the routing is decided, only keys with a hash tag wait, up to their call's deadline", async () => {
  const { accord } = meet(undefined);
  assert.is(accord.shardOf('a'), shardOf('a', ROUTING));
  assert.throws(() => accord.shardOf('{a}b'), /node\.ready/);
  assert.equal([accord.mustWait('a'), accord.mustWait('{a}b')], [false, true]);
  assert.is(await codeOf(accord.decided({ timeout: 1 }, 1000)), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(accord.decided({ signal: AbortSignal.abort() }, 1000)), 'ERR_SYNOD_ABORTED');
  const waiting = accord.decided({ timeout: 0 }, 1000);
  accord.heard(1, 'tag');
  await waiting;
  assert.not(accord.mustWait('{a}b'));
});

test.run();
