/** Tests the command line of `synod node`. integration/synod-node.test.ts tests running nodes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/commands/node');

test('the help lists every setting with its flag and variable', async () => {
  const { code, stdout } = await runCli(['node', '--help']);
  assert.is(code, 0);
  for (const part of [
    '--members  (SYNOD_MEMBERS)',
    '--config <file>',
    '--bootstrap  (SYNOD_BOOTSTRAP)',
    'Exit codes:',
  ]) {
    assert.ok(stdout.includes(part), part);
  }
});

test('an invalid configuration is reported before anything starts', async () => {
  for (const [args, pattern] of [
    [['--membres', '1@:1'], /^synod: --membres: unknown flag; did you mean --members\?$/m],
    [['--config', 'nowhere.yaml'], /ERR_SYNOD_CONFIG: nowhere.yaml: cannot be read \(ENOENT\)/],
    [['--id', '1'], /ERR_SYNOD_CONFIG: /],
    [['--id', 'one', '--directory', 'd'], /id \(flag --id\): "one" is invalid/],
  ] as const) {
    const { code, stdout, stderr } = await runCli(['node', ...args]);
    assert.is(code, 2, stderr);
    assert.is(stdout, '');
    assert.match(stderr, pattern);
  }
});

test.run();
