/** Tests the addon's build script in a temporary package, with a fake compiler that records its arguments. */
import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { unitsFor } from '../../../native/compile.ts';

const PROGRAMS = fileURLToPath(new URL('../../../native/', import.meta.url));
const NAME = `${process.platform}-${process.arch}.node`;
/** Writes its arguments, one a line, to the file named after -o. */
const RECORDER =
  '#!/bin/sh\nout=\nfor a in "$@"; do [ "$last" = -o ] && out=$a; last=$a; done\nprintf "%s\\n" "$@" > "$out"\n';
const BROKEN = '#!/bin/sh\necho "addon.cc:1: no such thing" >&2\nexit 1\n';

const test = suite<{ root: string }>('build');

test.before.each((context) => {
  const root = mkdtempSync(join(tmpdir(), 'synod-build-'));
  context.root = root;
  for (const folder of ['dist/native', 'native/src/log', 'native/include', 'bin', 'node_modules']) {
    mkdirSync(join(root, folder), { recursive: true });
  }
  for (const name of ['native/build.js', 'native/compile.js', 'src/base', 'src/platform'])
    cpSync(join(PROGRAMS, '..', name), join(root, 'dist', name), { recursive: true });
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }');
  for (const name of ['node-addon-api', 'node-api-headers']) {
    mkdirSync(join(root, 'node_modules', name));
    writeFileSync(join(root, 'node_modules', name, 'package.json'), '{}');
  }
  for (const source of ['src/addon.cc', 'src/log/device.cc', 'src/log/device.h', 'include/layout.h']) {
    writeFileSync(join(root, 'native', source), '');
  }
});
test.after.each((context) => {
  rmSync(context.root, { recursive: true });
});

function build(root: string, compiler: string | undefined, environment: Record<string, string> = {}) {
  const path = join(root, 'bin', 'c++');
  if (compiler === undefined) rmSync(path, { force: true });
  else writeFileSync(path, compiler);
  if (compiler !== undefined) chmodSync(path, 0o755);
  const { stdout, status } = spawnSync(process.execPath, [join(root, 'dist/native/build.js')], {
    encoding: 'utf8',
    cwd: tmpdir(),
    env: { PATH: join(root, 'bin'), ...environment },
  });
  return { stdout, status, lines: stdout.trimEnd().split('\n').length };
}

const built = (root: string) => readFileSync(join(root, 'native/build', NAME), 'utf8').split('\n');

test('compiles every unit with all include folders and leaves nothing but the addon', ({ root }) => {
  const result = build(root, RECORDER);
  assert.match(result.stdout, new RegExp(`^native addon: built ${NAME} with c\\+\\+ in `));
  assert.is(result.lines, 1);
  assert.is(result.status, 0);
  const objects = built(root).filter((arg) => arg.endsWith('.o'));
  const calls = objects.map((object) => readFileSync(object, 'utf8').split('\n'));
  assert.equal(
    calls.map((call) => call.find((arg) => arg.endsWith('.cc'))),
    [join(root, 'native/src/addon.cc'), join(root, 'native/src/log/device.cc')],
  );
  const [args] = calls as [string[]];
  const includes = ['node_modules/node-addon-api', 'node_modules/node-api-headers/include', 'native/include'];
  for (const folder of includes) assert.ok(args.includes(`-I${join(root, folder)}`), folder);
  for (const flag of ['-std=c++17', '-fno-exceptions', '-DNAPI_VERSION=8']) assert.ok(args.includes(flag), flag);
  assert.equal(readdirSync(join(root, 'native/build')), [NAME]);
});

test('macOS and Windows builds omit the Linux-only sources', () => {
  const files = [
    'addon.cc',
    'kv/kv.cc',
    'kv/kv.h',
    'log_exports.cc',
    'log/log.cc',
    'mailbox/race.cc',
    'link_exports.cc',
  ];
  const sources = files.map((file) => join('src', file));
  const portable = ['addon.cc', 'kv/kv.cc'].map((file) => join('src', file));
  for (const system of ['darwin-arm64', 'win32']) assert.equal(unitsFor(system, 'src', sources), portable);
  assert.is(unitsFor('linuxmusl-x64', 'src', sources).length, 6);
});

test('is up to date until a source or header is newer', ({ root }) => {
  build(root, RECORDER);
  assert.match(build(root, BROKEN).stdout, /up to date/);
  const later = new Date(Date.now() + 60_000);
  utimesSync(join(root, 'native/include/layout.h'), later, later);
  assert.match(build(root, RECORDER).stdout, /built/);
});

test('only changed sources are recompiled', ({ root }) => {
  build(root, RECORDER);
  const [addon, device] = built(root).filter((arg) => arg.endsWith('.o')) as [string, string];
  for (const object of [addon, device]) writeFileSync(object, 'as it was');
  const later = new Date(Date.now() + 60_000);
  utimesSync(join(root, 'native/src/addon.cc'), later, later);
  assert.match(build(root, RECORDER).stdout, /built/);
  assert.is(readFileSync(device, 'utf8'), 'as it was');
  assert.is.not(readFileSync(addon, 'utf8'), 'as it was');
});

test('prefers $CXX', ({ root }) => {
  const chosen = join(root, 'bin', 'chosen');
  writeFileSync(chosen, RECORDER);
  chmodSync(chosen, 0o755);
  assert.match(build(root, BROKEN, { CXX: chosen }).stdout, /built .* with .*chosen/);
});

test('without a compiler it says so and succeeds, unless NATIVE=required', ({ root }) => {
  const result = build(root, undefined);
  assert.is(result.stdout, 'native addon: no compiler; using the slower TypeScript fallbacks\n');
  assert.is(result.status, 0);
  assert.is(build(root, undefined, { NATIVE: 'required' }).status, 1);
});

test('a compiler error is printed, removes the stale addon, and fails the build only with NATIVE=required', ({
  root,
}) => {
  build(root, RECORDER);
  const later = new Date(Date.now() + 60_000);
  utimesSync(join(root, 'native/src/addon.cc'), later, later);
  const result = build(root, BROKEN);
  assert.match(result.stdout, /c\+\+ failed; using the slower TypeScript fallbacks\naddon\.cc:1: no such thing/);
  assert.is(result.status, 0);
  assert.equal(readdirSync(join(root, 'native/build')), []);
  assert.is(build(root, BROKEN, { NATIVE: 'required' }).status, 1);
});

test('without its headers or sources it succeeds and says so', ({ root }) => {
  rmSync(join(root, 'node_modules/node-api-headers'), { recursive: true });
  assert.match(build(root, RECORDER).stdout, /not installed/);
  rmSync(join(root, 'native'), { recursive: true });
  assert.match(build(root, RECORDER).stdout, /no sources/);
  assert.not(existsSync(join(root, 'native/build')));
});

test.run();
