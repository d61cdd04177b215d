/** Tests the parsing of flags and environment variables, including misspelled ones. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { layerOfEnvironment, layerOfFlags } from '../../../src/config/sources.ts';
import { NODE_SETTINGS } from '../../../src/config/validate.ts';

const test = suite('config/sources');

test('flag values are parsed by the type of their setting', () => {
  const layer = layerOfFlags(NODE_SETTINGS, { shards: '8', 'tls.ca': 'ca.pem', bootstrap: 'true', listen: undefined });
  assert.equal(
    [...layer],
    [
      ['bootstrap', { value: true, source: 'flag --bootstrap' }],
      ['shards', { value: 8, source: 'flag --shards' }],
      ['tls.ca', { value: 'ca.pem', source: 'flag --tls-ca' }],
    ],
  );
});

test('environment variables are parsed, and an empty one counts as unset', () => {
  const layer = layerOfEnvironment(NODE_SETTINGS, {
    SYNOD_SHARDS: '8',
    SYNOD_WORKERS: '',
    SYNOD_INSECURE: 'TRUE',
    SYNOD_TLS_CA: 'ca',
    PATH: '/bin',
  });
  assert.equal(
    [...layer],
    [
      ['shards', { value: 8, source: 'environment SYNOD_SHARDS' }],
      ['tls.ca', { value: 'ca', source: 'environment SYNOD_TLS_CA' }],
      ['insecure', { value: true, source: 'environment SYNOD_INSECURE' }],
    ],
  );
});

test('unparsable text is kept, so that it can be rejected with its source', () => {
  const layer = layerOfEnvironment(NODE_SETTINGS, { SYNOD_SHARDS: 'many' });
  assert.equal(layer.get('shards'), { value: 'many', source: 'environment SYNOD_SHARDS' });
});

test('a misspelled variable is rejected with a suggestion', () => {
  for (const [variable, meant] of [
    ['SYNOD_SHARD', 'SYNOD_SHARDS'],
    ['SYNOD_WINDOWSLOTS', 'SYNOD_WINDOW_SLOTS'],
    ['SYNOD_DIRECTROY', 'SYNOD_DIRECTORY'],
  ] as const) {
    const layer = layerOfEnvironment.bind(undefined, NODE_SETTINGS, { [variable]: '1' });
    assert.throws(
      layer,
      (error: Error) => error.message === `${variable} (environment): unknown option; did you mean ${meant}?`,
    );
  }
});

test('unrelated variables, including those that Kubernetes injects, are ignored', () => {
  const others = {
    SYNOD_PORT: 'tcp://10.0.0.1:7101',
    SYNOD_TLS_PORT: 'tcp://10.0.0.9:7101',
    SYNOD_TLS_SERVICE_HOST: '10.0.0.9',
    SYNOD_TLS_SERVICE_PORT_RAFT: '7101',
    SYNOD_LOG_PORT: 'udp://10.0.0.9:7101',
    SYNOD_LOG_PORT_7101_UDP_PROTO: 'udp',
    SYNOD_UID: '1000',
    SYNOD_GID: '1000',
    SYNOD_PID: '1',
    SYNOD_IP: '10.0.0.9',
    SYNOD_PORT_7101_TCP_ADDR: '10.0.0.1',
    SYNOD_SERVICE_HOST: '10.0.0.1',
    SYNOD_REPLICAS: '3',
    SYNOD_CONTRACTS: '1',
    SYNOD_CONFIG: 'x',
    SYNOD_URL: 'http://h',
  };
  assert.is(layerOfEnvironment(NODE_SETTINGS, others).size, 0);
});

test.run();
