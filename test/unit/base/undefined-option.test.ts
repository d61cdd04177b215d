/** Settings, clients and machines refuse an undefined option whose absence removes a protection. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { checkClientOptions } from '../../../src/client/check-options.ts';
import { loadNodeConfig, validateNodeOptions } from '../../../src/config/index.ts';
import { pinNodePaths } from '../../../src/config/pin-paths.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';

const test = suite('base/undefined-option');
const NODE = { id: 1, members: '1@127.0.0.1:7101', durability: 'memory' } as const;
const TLS = { ca: 'ca.pem', cert: 'cert.pem', key: 'key.pem' };

test('a node refuses undefined or empty TLS files and access rules, unless another source has them', async () => {
  for (const options of [
    { tls: undefined },
    { tls: { ca: undefined, cert: undefined, key: undefined } },
    { tls: { ...TLS, revoked: undefined } },
    { client: { access: undefined } },
  ])
    assert.throws(() => validateNodeOptions({ ...NODE, ...options } as never), /undefined, perhaps from an unset/);
  const empty = await loadNodeConfig({ options: NODE, environment: { SYNOD_CLIENT_ACCESS: '' } }).catch(String);
  assert.match(empty as string, /SYNOD_CLIENT_ACCESS\): empty/);
  const options = { ...NODE, client: { access: undefined } } as never;
  const { config } = await loadNodeConfig({ options, environment: { SYNOD_CLIENT_ACCESS: 'access.yaml' } });
  assert.is(config.client.access, 'access.yaml');
});

test('complete settings without these protections are valid options', () => {
  const config = validateNodeOptions(NODE);
  assert.equal(validateNodeOptions(pinNodePaths(config)).client, config.client);
});

test('a client refuses an undefined authority for an https URL', () => {
  for (const tls of [undefined, { ca: undefined }]) {
    assert.throws(() => checkClientOptions({ url: 'https://127.0.0.1', tls } as never), /present but undefined/);
    assert.not.throws(() => checkClientOptions({ url: 'https://127.0.0.1' } as never));
  }
});

test('a machine refuses an undefined schema, version check or filter of an index', () => {
  const base = { state: 'store', apply() {}, query() {} };
  for (const more of [
    { command: undefined },
    { requiredVersion: undefined },
    { indexes: { all: { of: 'a', by: undefined } } },
  ])
    assert.throws(() => defineMachine({ ...base, ...more } as never), /present but undefined/);
});

test.run();
