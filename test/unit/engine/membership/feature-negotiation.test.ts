/** How a new node derives the routing rule from its peers' hellos, and which calls wait for that. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../../src/api/routing.ts';
import { type AgreedKeys, FeatureNegotiation } from '../../../../src/engine/membership/feature-negotiation.ts';
import { encodeUpgrade } from '../../../../src/machine/kv/protocol/encode.ts';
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

const test = suite('engine/membership/feature-negotiation');

test('new nodes route by hash tag once each has heard from all others', () => {
  const { accord, directory } = meet(undefined);
  assert.is(accord.heard(1, 'open', 1), undefined);
  assert.is(accord.heard(1, 'open', 1), undefined);
  assert.ok(accord.isOpen);
  assert.is(accord.heard(3, 'open', 1), 'tag');
  assert.equal([accord.isOpen, directory.routesByTag], [false, true]);
  assert.is(accord.shardOf('{a}b'), accord.shardOf('{a}c'));
  assert.is(accord.heard(3, 'tag', 1), undefined, 'nothing more is decided');
});

test('a new node adopts the routing rule of the first member that has decided', () => {
  for (const decided of ['tag', 'plain'] as const) {
    const { accord, directory } = meet(undefined);
    accord.heard(1, 'open', 1);
    assert.is(accord.heard(3, decided, 1), decided);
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
  assert.equal(
    [accord.mustWait('a'), accord.mustWait('{a}b'), accord.mustWait('a', encodeUpgrade())],
    [false, true, true],
  );
  assert.is(await codeOf(accord.decided({ timeout: 1 }, 1000)), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(accord.decided({ signal: AbortSignal.abort() }, 1000)), 'ERR_SYNOD_ABORTED');
  const waiting = accord.decided({ timeout: 0 }, 1000);
  accord.heard(1, 'tag', 1);
  await waiting;
  assert.not(accord.mustWait('{a}b'));
});

test('a member that left or has not been heard does not count as one of an earlier release', () => {
  const { accord } = meet(false);
  accord.heard(1, 'plain', 1);
  assert.equal(accord.before(2), [1]);
  accord.follow([4]);
  assert.equal(accord.before(2), []);
});

test.run();
