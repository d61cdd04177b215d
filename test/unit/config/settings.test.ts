/** Checks that the settings table is consistent: valid defaults, and unique names, flags and variables. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { settingFlags } from '../../../src/cli/args/config-flags.ts';
import { describeSyntax } from '../../../src/cli/args/parser.ts';
import { flagOf, SETTINGS, type Setting, settingsOf, variableOf } from '../../../src/config/settings.ts';

const test = suite('config/settings');

test('every setting has a valid default, a range and a description', () => {
  for (const { name, default: preset, read, allowed, doc } of SETTINGS) {
    assert.ok(preset === undefined || read(preset) !== undefined, name);
    assert.ok(allowed.length > 0 && doc.length > 0, name);
    assert.not.match(allowed + doc, /\|/, `${name} would break a table`);
  }
});

test('names, flags and variables are unique', () => {
  const names = SETTINGS.map(({ name }) => name);
  for (const list of [names, names.map(flagOf), names.map(variableOf)]) assert.is(new Set(list).size, SETTINGS.length);
});

test('a flag and a variable follow from the name', () => {
  assert.is(flagOf('windowSlots'), '--window-slots');
  assert.is(flagOf('tls.ca'), '--tls-ca');
  assert.is(variableOf('windowSlots'), 'SYNOD_WINDOW_SLOTS');
  assert.is(variableOf('client.listen'), 'SYNOD_CLIENT_LISTEN');
});

test('clusters and nodes share most settings and have some of their own', () => {
  const cluster = settingsOf('cluster').map(({ name }) => name);
  const node = settingsOf('node').map(({ name }) => name);
  assert.ok(cluster.includes('replicas') && !node.includes('replicas'));
  assert.ok(node.includes('members') && !cluster.includes('members'));
  assert.ok(node.includes('shards') && cluster.includes('shards'));
});

test('every setting except canLead and logger can be given as text', () => {
  assert.equal(
    SETTINGS.filter(({ parse }) => parse === undefined).map(({ name }) => name),
    ['canLead', 'logger'],
  );
});

test('the help of a setting shows its flag, variable, description, range and default', () => {
  const setting = SETTINGS.find(({ name }) => name === 'windowSlots') as Setting;
  const help = describeSyntax('synod', { flags: settingFlags([setting]) }).replace(/\s+/g, ' ');
  for (const part of ['--window-slots', 'SYNOD_WINDOW_SLOTS', setting.doc, setting.allowed, 'default 256']) {
    assert.ok(help.includes(part), part);
  }
});

test.run();
