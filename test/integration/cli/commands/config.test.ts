/** Tests `synod config` through the command line. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const MAIN = fileURLToPath(new URL('../../../../src/cli/main.js', import.meta.url));

const test = suite('cli/commands/config');

let home = '';
test.before(() => {
  home = mkdtempSync(join(tmpdir(), 'synod-cli-config-'));
  writeFileSync(join(home, 'good.yaml'), 'members: 1@127.0.0.1:7101\ndirectory: data\nshards: 8\n');
  writeFileSync(join(home, 'bad.yaml'), 'directory: data\n\nshrads: 8\n');
});
test.after(() => rmSync(home, { recursive: true, force: true }));

function run(args: readonly string[], environment: Record<string, string> = {}) {
  const env = { PATH: process.env['PATH'] ?? '', ...environment };
  return spawnSync(process.execPath, [MAIN, 'config', ...args], { encoding: 'utf8', cwd: home, env });
}

test('check reports a valid configuration, or the error and its source', () => {
  const good = run(['check', 'good.yaml', '--id', '1']);
  assert.is(good.stdout, 'good.yaml: valid\n');
  assert.is(good.status, 0);
  const bad = run(['check', 'bad.yaml']);
  assert.is(bad.status, 2);
  assert.is(bad.stdout, '');
  assert.is(bad.stderr, 'synod: ERR_SYNOD_CONFIG: shrads (bad.yaml:3): unknown option; did you mean shards?\n');
  assert.equal(JSON.parse(run(['check', '--config', 'good.yaml', '--json'], { SYNOD_ID: '1' }).stdout), {
    ok: true,
    file: 'good.yaml',
  });
});

test('check reads the files that the settings name', () => {
  writeFileSync(join(home, 'access.yaml'), 'ann: { role: boss }');
  writeFileSync(join(home, 'empty.pem'), '');
  const tls = ['--tls-ca', 'empty.pem', '--tls-cert', 'empty.pem', '--tls-key', 'empty.pem'];
  for (const [flags, problem] of [
    [['--client-access', 'access.yaml'], /client\.access: access\.yaml:1: ann: role must be/],
    [['--tls-ca', 'missing.pem'], /tls\.ca: .*missing\.pem/],
    [['--id', '1', ...tls], /tls: .*empty\.pem/],
    [['--machine', './missing.mjs'], /machine: .*missing\.mjs/],
    [['--directory', '.next/data'], /is inside \.next/],
  ] as const) {
    const { status, stderr } = run(['check', 'good.yaml', ...flags]);
    assert.is(status, 2, stderr);
    assert.match(stderr, problem);
  }
});

test("a machine's log line and timer spoil neither the result nor the end of a check", () => {
  const entry = new URL('../../../../src/index.js', import.meta.url);
  const machine = "export default defineMachine({ state: 'store', apply() {}, query() {} });";
  const head = `import { defineMachine } from '${entry}'; console.log('loaded'); setInterval(() => {}, 1000);`;
  writeFileSync(join(home, 'machine.mjs'), `${head}\n${machine}`);
  assert.is(JSON.parse(run(['check', 'good.yaml', '--machine', './machine.mjs', '--json']).stdout).ok, true);
});

(process.platform === 'linux' ? test : test.skip)(
  'check --json reads a file that a shell passes as a descriptor',
  () => {
    const script = '"$0" "$1" config check /dev/fd/3 --json 3< good.yaml';
    const { stdout } = spawnSync('sh', ['-c', script, process.execPath, MAIN], { encoding: 'utf8', cwd: home });
    assert.equal(JSON.parse(stdout).missing, ['id']);
  },
);

test('a file for all nodes is valid, and check says what each must still set', () => {
  const { status, stdout } = run(['check', 'good.yaml']);
  assert.is(status, 0);
  assert.is(stdout, 'good.yaml: valid; each node must still set id\n');
  const { missing } = JSON.parse(run(['check', '--members', '1@127.0.0.1:1', '--json']).stdout);
  assert.equal(missing, ['id', 'directory']);
});

test('print shows every value with its source', () => {
  const { status, stdout } = run(['print', '--window-slots', '8'], { SYNOD_CONFIG: 'good.yaml', SYNOD_ID: '1' });
  assert.is(status, 0);
  assert.match(stdout, /^id +1 {2}\(environment SYNOD_ID\)$/m);
  assert.match(stdout, /^shards +8 {2}\(good.yaml:3\)$/m);
  assert.match(stdout, /^windowSlots +8 {2}\(flag --window-slots\)$/m);
  assert.match(stdout, /^tickMs +10 {2}\(default\)$/m);
  const { settings } = JSON.parse(run(['print', 'good.yaml', '--id=1', '--preferred-nodes=2,1', '--json']).stdout);
  assert.equal(settings.members, { value: '1@127.0.0.1:7101', source: 'good.yaml:1' });
  assert.is(settings.preferredNodes.value, '2,1');
  assert.equal(settings['tls.ca'], { value: null, source: 'default' });
});

test('--for cluster selects the settings of an in-process cluster', () => {
  const { stdout } = run(['print', '--for', 'cluster', '--replicas', '5', '--durability', 'memory', '--json']);
  assert.equal(JSON.parse(stdout).settings.replicas, { value: 5, source: 'flag --replicas' });
});

test('the help lists flags, variables and ranges', () => {
  const { status, stdout } = run(['check', '--help']);
  assert.is(status, 0);
  assert.match(stdout, /--window-slots <value> .*1 to 256; default 256; SYNOD_WINDOW_SLOTS\)/);
  assert.is(run([]).status, 2);
});

test('print shows machineOptions as JSON, even if they look like an address', () => {
  writeFileSync(join(home, 'options.yaml'), 'directory: data\nmachineOptions: { port: 25 }\n');
  assert.match(run(['print', 'options.yaml', '--for', 'cluster']).stdout, /^machineOptions +\{"port":25\} /m);
});

test.run();
