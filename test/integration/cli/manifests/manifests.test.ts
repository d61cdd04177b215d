import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { dispatch } from '../../../../src/cli/args/dispatch.ts';
import { COMMANDS } from '../../../../src/cli/command-list.ts';
import { membersOf, settingsOf } from '../../../../src/cli/manifests/deployment.ts';
import { containerFile, systemdFile } from '../../../../src/cli/manifests/manifests.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/manifests/manifests');

test('invalid kinds and flags are rejected with the allowed values', async () => {
  const calls: [string[], RegExp][] = [
    [['swarm'], /expected one of compose, k8s, systemd, container, alerts/],
    [['k8s', '--nodes', '2'], /odd/],
    [['k8s', '--name', 'My Cluster'], /DNS label/],
    [['k8s', '--join', '3'], /ids above 3/],
    [['k8s', '--rejoin', '4'], /one of the nodes 1,2,3/],
    [['compose', '--join', '4'], /applies to k8s/],
    [['compose', '--image', 'a b'], /name of an image/],
  ];
  for (const [args, message] of calls) {
    const error = await dispatch(COMMANDS, ['manifests', ...args]).then(
      () => undefined,
      (reason: Error) => reason,
    );
    assert.match(error?.message ?? '', message);
  }
});

test('the image runs as the user nobody by default', () => {
  const lines = containerFile().split('\n');
  assert.is(
    lines.findLast((line) => /^(?:FROM|USER) /.test(line)),
    'USER 65534:65534',
  );
});

const unit = systemdFile({ name: 'orders', nodes: 3, shards: 8, image: 'synod:1', storage: '5Gi' });

test('systemd accepts the generated unit', () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-unit-'));
  try {
    const file = join(home, 'synod@.service');
    writeFileSync(file, unit);
    assert.match(unit, /^ExecStart=\/usr\/bin\/env synod node .*--id %i/m);
    const { error, status, stderr } = spawnSync('systemd-analyze', ['verify', file], { encoding: 'utf8' });
    // Without systemd, only the check by its parser is skipped.
    if (error === undefined) assert.equal([status, stderr.match(/.*synod@.*/g)], [0, null], stderr);
    else assert.is((error as NodeJS.ErrnoException).code, 'ENOENT');
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test('the systemd unit reads its certificates in place through a group, so that renewals take effect', () => {
  const [, group, folder] = /^# +install .*-g (\S+) -m 640 -t (\S+)/m.exec(unit) ?? [];
  assert.match(unit, `--tls-cert ${folder}/node-%i.pem --tls-key ${folder}/node-%i-key.pem\n`);
  assert.match(unit, `\nSupplementaryGroups=${group}\n`);
});

test('a flag that does not change the file is reported', async () => {
  assert.match((await runCli(['manifests', 'systemd', '--nodes', '5'])).stderr, '--nodes has no effect');
  assert.is((await runCli(['manifests', 'compose', '--nodes', '5'])).stderr, '');
});

test.run();

const deploymentTest = suite('cli/manifests/deployment');

deploymentTest('the member list and the shared settings have the form that nodes accept', () => {
  const members = membersOf(2, (id) => `host-${id}`);
  assert.is(members, '1@host-1:7101,2@host-2:7101');
  const settings = settingsOf({ name: 'a', nodes: 2, shards: 4, image: 'i', storage: '1Gi' }, members);
  assert.equal([settings['SYNOD_MEMBERS'], settings['SYNOD_ID']], [members, undefined]);
});

deploymentTest('without --shards, the files set no count, so that a cluster keeps its own', async () => {
  for (const kind of ['k8s', 'compose']) {
    const [plain, given] = await Promise.all(
      [[], ['--shards', '16']].map((more) => runCli(['manifests', kind, '--reshard', ...more])),
    );
    assert.equal(
      [plain.stderr, /SYNOD_SHARDS/.test(plain.stdout), /SYNOD_SHARDS/.test(given.stdout)],
      ['', false, true],
    );
  }
});

deploymentTest.run();
