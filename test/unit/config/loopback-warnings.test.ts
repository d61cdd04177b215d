/** Tests the warnings about addresses that other nodes cannot reach. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateNodeOptions } from '../../../src/config/index.ts';
import { hiddenWarning, movedWarning } from '../../../src/config/loopback-warnings.ts';

const test = suite('config/loopback-warnings');

const HOSTS: Readonly<Record<string, string[]>> = {
  'node-a': ['127.0.1.1'],
  'node-b': ['10.0.0.2'],
  'node-c': ['127.0.1.1', '10.0.0.3'],
};

async function lookup(host: string): Promise<{ address: string }[]> {
  const found = HOSTS[host];
  if (found === undefined) throw new Error('ENOTFOUND');
  return found.map((address) => ({ address }));
}

function warning(members: string, listen?: string): Promise<string | undefined> {
  return hiddenWarning(validateNodeOptions({ id: 1, members, listen, directory: 'd', insecure: true }), lookup);
}

test('a listen host that resolves to 127.0.1.1 causes a warning', async () => {
  const text = await warning('1@node-a:7101,2@node-b:7101');
  assert.match(text ?? '', /^listen: node-a resolves to 127\.0\.1\.1 on this machine.*set listen to 0\.0\.0\.0:7101$/);
});

test('reachable and unresolvable hosts cause no warning', async () => {
  for (const members of ['1@node-b:7101,2@node-a:7101', '1@node-c:7101,2@node-b:7101', '1@gone:7101,2@node-b:7101']) {
    assert.is(await warning(members), undefined, members);
  }
  assert.is(await warning('1@node-a:7101,2@node-b:7101', '0.0.0.0:7101'), undefined);
  assert.is(await warning('1@node-a:7101,2@node-a:7102'), undefined, 'all nodes are here');
  assert.is(await warning('1@localhost:7101,2@localhost:7102'), undefined);
});

test('members whose configured address differs are named, with the command that updates the cluster', () => {
  const known = [1, 2, 3].map((id) => ({ id, host: 'a', port: id }));
  assert.is(movedWarning(known.slice(1), known), undefined);
  const settings = [
    { id: 2, host: 'b', port: 2 },
    { id: 3, host: 'a', port: 4 },
    { id: 7, host: 'c', port: 1 },
  ];
  assert.match(movedWarning(settings, known) ?? '', /different addresses for node 2, 3. .*member add 2@b:2$/);
  const standby = { ...known[1], votes: false };
  assert.match(movedWarning(settings, [standby]) ?? '', /member add 2@b:2 --standby$/, 'a standby is not promoted');
});

test.run();
