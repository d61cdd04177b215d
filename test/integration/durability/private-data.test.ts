/** Checks the modes of new data, and the errors for data that belongs to another user. */
import { spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ClusterOptions, kv, openCluster } from '../../../src/index.ts';
import { writeDurably } from '../../../src/storage/datadir/files.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/durability/private-data');
const onLinux = process.platform === 'linux' ? test : test.skip;
const asRoot = process.geteuid?.() === 0 ? onLinux : test.skip;

const NOBODY = 65534;
const SMALL = { shards: 1, replicas: 1, spinUs: 0 };
let home = '';
let umask = 0;

test.before.each(() => {
  umask = process.umask(0o022);
  home = mkdtempSync(join(tmpdir(), 'synod-private-'));
  chmodSync(home, 0o755);
});

test.after.each(() => {
  process.umask(umask);
  rmSync(home, { recursive: true });
});

async function fill(directory: string, options: ClusterOptions = {}): Promise<void> {
  const cluster = await openCluster({ ...SMALL, directory, ...options });
  await kv(cluster).put('key', 'value');
  cluster.snapshot(0);
  await until(() => readdirSync(directory, { recursive: true }).some((name) => String(name).endsWith('.snapshot')));
  await cluster.close();
}

const modeOf = (path: string): string => (statSync(path).mode & 0o777).toString(8);

/** Asserts that everything below `directory` has one of two modes, and that this includes a log and a snapshot. */
function assertModes(directory: string, folderMode: string, fileMode: string): void {
  const paths = readdirSync(directory, { recursive: true }).map((name) => join(directory, String(name)));
  for (const ending of ['.seg', '.snapshot', '.json'])
    assert.ok(
      paths.some((path) => path.endsWith(ending)),
      ending,
    );
  for (const path of paths) assert.is(modeOf(path), statSync(path).isDirectory() ? folderMode : fileMode, path);
}

for (const durability of ['auto', 'fs'] as const) {
  onLinux(
    `${durability}: new directories, logs and snapshots are private, and an existing directory keeps its mode`,
    async () => {
      await fill(join(home, 'new/data'), { durability });
      assertModes(home, '700', '600');
      assert.is(modeOf(home), '755');
    },
  );

  onLinux(`${durability}: on a volume that fsGroup shares, the group can read the data`, async () => {
    chmodSync(home, 0o2775);
    await fill(home, { durability });
    assertModes(home, '750', '640');
  });
}

onLinux('a file that is replaced keeps its mode', () => {
  const path = join(home, 'node.json');
  writeFileSync(path, '{}', { mode: 0o644 });
  writeDurably(home, path, {});
  assert.is(modeOf(path), '644');
});

asRoot("metadata that root writes into another user's directory belongs to that user", () => {
  chownSync(home, NOBODY, NOBODY);
  writeDurably(home, join(home, 'stamp.json'), {});
  assert.is(statSync(join(home, 'stamp.json')).uid, NOBODY);
});

/** The process gives up root after its imports, because `nobody` may be unable to read the checkout. */
function lockAsNobody(directory: string): string {
  const url = (name: string): string =>
    JSON.stringify(new URL(`../../../src/storage/datadir/${name}.js`, import.meta.url));
  const program = `import { prepareDirectory } from ${url('files')};
    import { lockDirectory } from ${url('lock')};
    process.setgroups([]);
    process.setgid(${NOBODY});
    process.setuid(${NOBODY});
    try {
      prepareDirectory(process.argv[1]);
      lockDirectory(process.argv[1]).release();
      console.log('locked');
    } catch ({ code, message }) {
      console.log(code, message);
    }`;
  const args = ['--input-type=module', '-e', program, directory];
  return spawnSync(process.execPath, args, { encoding: 'utf8' }).stdout.trim();
}

asRoot('the error for a file of another user names the file, its owner and chown, and a group may grant access', () => {
  const [replica, log] = [join(home, 'replica-0'), join(home, 'replica-0/log-0')];
  const file = join(log, 'reserve.tmp');
  mkdirSync(log, { recursive: true });
  mkdirSync(join(home, 'lost+found'), { mode: 0o700 });
  for (const path of [home, replica, log]) chownSync(path, NOBODY, NOBODY);
  writeFileSync(file, '');
  const error = lockAsNobody(home);
  assert.match(error, `ERR_SYNOD_DIRECTORY ${file} is owned by user 0 (root)`);
  assert.ok(error.endsWith(`chown -R ${NOBODY} ${home}`), error);
  assert.equal(readdirSync(home).sort(), ['lost+found', 'replica-0'], 'the lock is released');
  chownSync(file, 0, NOBODY);
  chmodSync(file, 0o660);
  assert.is(lockAsNobody(home), 'locked');
});

asRoot('the remedy covers a data directory of another user, but never its parent', () => {
  const directory = join(home, 'data');
  assert.ok(lockAsNobody(directory).endsWith(`chown ${NOBODY} ${directory}`));
  mkdirSync(directory, { mode: 0o700 });
  assert.ok(lockAsNobody(directory).endsWith(`chown -R ${NOBODY} ${directory}`));
});

test.run();
