/** When a node may answer from its own results. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { AnnouncedMachine } from '../../../../src/api/machine-identity.ts';
import { announcedFingerprint, likenessOf } from '../../../../src/coordinator/rollout/likeness.ts';
import type { MachineDescription } from '../../../../src/machine/hosting/load.ts';

const test = suite('coordinator/rollout/likeness');
const own = { fingerprint: 'f', sortedOptionsHash: 'o', timeZone: 'UTC' } as AnnouncedMachine;

test('any voter that differs counts, and so does one of release 0.12', () => {
  const changes = [{ fingerprint: 'g' }, { fingerprint: undefined }, { sortedOptionsHash: 'p' }, { timeZone: 'CET' }];
  for (const change of changes) assert.is(likenessOf(own, [own, own, { ...own, ...change }]), 'different');
});

test('voters that were never heard matter only without an equal majority', () => {
  assert.is(likenessOf(own, [own]), 'equal');
  assert.is(likenessOf(own, [own, own, undefined]), 'equal');
  assert.is(likenessOf(own, [own, undefined]), 'unknown');
  assert.is(likenessOf(own, [own, undefined, undefined]), 'unknown');
  assert.is(likenessOf({ ...own, fingerprint: undefined }, [own, undefined, undefined]), 'equal');
});

test('the fingerprint covers the contents of the files, and not their paths', () => {
  const of = (folder: string, imported: string) => {
    const hashes = { [`${folder}/machine.js`]: 'a', [`${folder}/fees.js`]: imported };
    const code = { url: `file://${folder}/machine.js`, hashes, identity: '' };
    return announcedFingerprint({ code } as MachineDescription).fingerprint;
  };
  assert.is(of('/one', 'b'), of('/other', 'b'));
  assert.is.not(of('/one', 'b'), of('/one', 'c'));
  assert.equal(announcedFingerprint({} as MachineDescription), {});
});

test.run();
