import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CONFIG_FLAG, configFileOf, settingFlags, textsOf } from '../../../../src/cli/args/config-flags.ts';
import { anyText, FlagError, integerIn, kebabCase, numberIn, oddIn, oneOf } from '../../../../src/cli/args/flags.ts';
import { describeSyntax, parseCall } from '../../../../src/cli/args/parser.ts';
import { NODE_SETTINGS } from '../../../../src/config/validate.ts';
import { parseFlags } from '../../../support/parse-flags.ts';

const TABLE = [
  { name: 'inFlight', default: 8, ...integerIn(1, 100), doc: 'commands in flight' },
  { name: 'seconds', default: 1, ...numberIn(0.5, 9), doc: 'time' },
  { name: 'device', default: 'auto', ...oneOf(['auto', 'fs']), doc: 'log device' },
  { name: 'replicas', default: 3, ...oddIn(1, 7), doc: 'replicas' },
  { name: 'directory', default: undefined, ...anyText('a path'), doc: 'place' },
  { name: 'json', default: false, allowed: '', doc: 'one line' },
];

const test = suite('flags');

function refusal(...args: string[]): FlagError {
  try {
    parseFlags(TABLE, args);
  } catch (error) {
    if (error instanceof FlagError) return error;
    throw error;
  }
  throw new Error(`accepted: ${args.join(' ')}`);
}

test('a repeated list is refused, and the last of any other repeated flag counts', () => {
  const table = [...TABLE, { name: 'with', default: undefined, isList: true, ...anyText('paths'), doc: 'others' }];
  assert.is(parseFlags(table, ['--with', 'a,b', '--device', 'auto', '--device', 'fs'])['device'], 'fs');
  assert.throws(() => parseFlags(table, ['--with', 'a', '--with=b']), /--with: given more than once/);
});

test('without flags every setting has its default', () => {
  assert.equal(parseFlags(TABLE, []), {
    inFlight: 8,
    seconds: 1,
    device: 'auto',
    replicas: 3,
    directory: undefined,
    json: false,
  });
});

test('kebab-case flags set camelCase names, with a space or an equals sign', () => {
  const values = parseFlags(TABLE, ['--in-flight', '12', '--seconds=2.5', '--device', 'fs', '--json', '--directory=d']);
  assert.equal(values, { inFlight: 12, seconds: 2.5, device: 'fs', replicas: 3, directory: 'd', json: true });
  assert.is(kebabCase('otherShardsMaxGapMs'), 'other-shards-max-gap-ms');
});

test('a negative number is an argument or a value, never a flag', () => {
  assert.equal(parseCall({ flags: TABLE, words: '<key> <delta>' }, ['c', '-12', '--json']).words, ['c', '-12']);
  assert.equal(parseCall({ flags: TABLE, words: '<one> <other>' }, ['-1.5', '--', '-2']).words, ['-1.5', '-2']);
  assert.is(refusal('--in-flight', '-5').message, "--in-flight: expected a whole number from 1 to 100, got '-5'");
  assert.match(refusal('-5').message, /too many arguments/);
  assert.match(refusal('-x').message, /unknown option '-x'/);
});

test('the error for an out-of-range value names the flag, the value and the range', () => {
  const error = refusal('--in-flight', '101');
  assert.is(error.flag, '--in-flight');
  assert.is(error.message, "--in-flight: expected a whole number from 1 to 100, got '101'");
});

test('non-numeric values are rejected', () => {
  for (const text of ['', ' 5', '5x', '0x5', '1e1', '-1', 'NaN', '1.5', 'Infinity']) refusal(`--in-flight=${text}`);
  for (const text of ['0.4', '9.1', '1.', '.9', 'NaN']) refusal(`--seconds=${text}`);
});

test('even counts of replicas are refused', () => {
  assert.match(refusal('--replicas', '4').message, /expected an odd number from 1 to 7, got '4'/);
  assert.is(parseFlags(TABLE, ['--replicas', '7'])['replicas'], 7);
});

test('the error for an invalid choice lists the choices', () => {
  assert.match(refusal('--device', 'tape').message, /auto, fs, got 'tape'/);
});

test('a missing value, a value for a switch and an empty path are refused', () => {
  assert.match(refusal('--seconds').message, /'--seconds <value>' argument missing/);
  assert.match(refusal('--seconds', '--json').message, /got '--json'/);
  assert.match(refusal('--json=yes').message, /unknown option '--json=yes'/);
  refusal('--directory=');
});

test('the error for an unknown flag or extra argument says how to find the right one', () => {
  assert.match(refusal('--speed', '5').message, /unknown option '--speed' \(--help shows/);
  assert.match(refusal('-x').message, /unknown option '-x'/);
  assert.match(refusal('fast').message, /too many arguments/);
  assert.match(refusal('--inFlight', '5').message, "'--inFlight' (Did you mean --in-flight?)");
});

test('the number of positional arguments is checked, and a missing one is named', () => {
  const { words, values } = parseCall({ flags: TABLE, words: '<key> [value]' }, ['a', '--json', '--', '--b']);
  assert.equal(words, ['a', '--b']);
  assert.is(values['json'], true);
  assert.equal(parseCall({ flags: TABLE, words: '<key> [value]' }, ['a']).words, ['a']);
  assert.throws(() => parseCall({ flags: TABLE, words: '<key> [value]' }, []), /missing required argument 'key'/);
  assert.throws(() => parseCall({ flags: TABLE, words: '<key>' }, ['a', 'b']), /too many arguments/);
});

test('a flag with an optional value takes its default, or the value after an equals sign', () => {
  const table = [{ name: 'insecure', default: undefined, ...oneOf(['true', 'false']), bare: 'true', doc: 'open' }];
  assert.is(parseFlags(table, ['--insecure'])['insecure'], 'true');
  assert.is(parseFlags(table, ['--insecure=false'])['insecure'], 'false');
  assert.throws(() => parseFlags(table, ['--insecure=maybe']), /got 'maybe'/);
});

test('help names every flag with range and default', () => {
  const help = describeSyntax('synod', { flags: TABLE }).replace(/\s+/g, ' ');
  assert.match(help, /--in-flight <value> commands in flight \(a whole number from 1 to 100, default 8\)/);
  assert.match(help, /--directory <value> place \(a path\)/);
  assert.match(help, /--json one line/);
});

test('an optional value may follow its flag as a word, and any other word is an argument of the command', () => {
  const table = [{ name: 'reshard', default: undefined, ...oneOf(['true', 'rolling']), bare: 'true', doc: 'move' }];
  assert.is(parseCall({ flags: table }, ['--reshard', 'rolling']).values['reshard'], 'rolling');
  const call = parseCall({ flags: table, words: '[file]' }, ['--reshard', 'a.yaml']);
  assert.equal(call, { values: { reshard: 'true' }, words: ['a.yaml'], given: ['reshard'] });
  assert.throws(() => parseCall({ flags: table }, ['--reshard', 'roling']), /^--reshard: .*rolling/);
  assert.throws(() => parseCall({ flags: table }, ['--reshard=true', 'rolling']), /too many arguments/);
  assert.throws(() => parseCall({ flags: table }, ['--reshard', 'true', 'rolling']), /too many arguments/);
});

test.run();

// Tests how settings are exposed as flags.
const configFlagsTest = suite('cli/args/config-flags');

const FLAGS = [CONFIG_FLAG, ...settingFlags(NODE_SETTINGS)];

configFlagsTest('every setting that can be given as text has a flag', () => {
  assert.is(FLAGS.length, NODE_SETTINGS.filter(({ parse }) => parse !== undefined).length + 1);
});

configFlagsTest('flag values are keyed by setting name, and a switch needs no value', () => {
  const values = parseFlags(FLAGS, ['--window-slots', '8', '--tls-ca=ca.pem', '--bootstrap', '--insecure=false']);
  assert.equal(textsOf(NODE_SETTINGS, values), {
    windowSlots: '8',
    'tls.ca': 'ca.pem',
    bootstrap: 'true',
    insecure: 'false',
  });
});

configFlagsTest('the file is named by the flag, or else by the environment', () => {
  assert.is(configFileOf(parseFlags(FLAGS, ['--config', 'a']), { SYNOD_CONFIG: 'b' }), 'a');
  assert.is(configFileOf(parseFlags(FLAGS, []), { SYNOD_CONFIG: 'b' }), 'b');
  assert.is(configFileOf(parseFlags(FLAGS, []), { SYNOD_CONFIG: '' }), undefined);
});

configFlagsTest.run();
