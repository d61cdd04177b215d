import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { membersOf, settingsOf } from '../../../../src/cli/manifests/deployment.ts';

const test = suite('cli/manifests/deployment');

test('the member list and the shared settings have the form that nodes accept', () => {
  const members = membersOf(2, (id) => `host-${id}`);
  assert.is(members, '1@host-1:7101,2@host-2:7101');
  const settings = settingsOf({ name: 'a', nodes: 2, shards: 4, image: 'i', storage: '1Gi' }, members);
  assert.equal([settings['SYNOD_MEMBERS'], settings['SYNOD_ID']], [members, undefined]);
});

test.run();
