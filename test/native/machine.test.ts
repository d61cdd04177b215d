/** Tests a native user machine. The example must build with only a C compiler, and survive crashes in a cluster. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openCluster } from '../../src/index.ts';
import { loadMachine } from '../../src/machine/hosting/load.ts';
import { nativeOpener } from '../../src/machine/native-machine.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { MachineCalls } from '../support/machine-calls.ts';
import { runSteps } from '../support/run-steps.ts';

const INCLUDE = fileURLToPath(new URL('../../../native/include', import.meta.url));
const EXAMPLE = join(INCLUDE, 'example', 'tally.c');
const { binding } = loadNative('auto');
const hasCompiler = spawnSync('cc', ['--version']).status === 0;

const word = (value: number): Uint8Array => new Uint8Array(Int32Array.of(value).buffer);
const votesIn = (reply: Uint8Array): number => new DataView(reply.buffer, reply.byteOffset).getInt32(0, true);

const test = suite('native/machine');
let directory = '';

test.before(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-native-machine-'));
});
test.after(() => rmSync(directory, { recursive: true }));

function build(name: string, source: string): string {
  const library = join(directory, name);
  const flags = ['-std=c99', '-Wall', '-Wextra', '-Werror', '-O2', '-fPIC', '-shared', '-I', INCLUDE, '-o', library];
  const { status, stderr } = spawnSync('cc', [...flags, source], { encoding: 'utf8' });
  assert.is(status, 0, stderr);
  return library;
}

if (binding === undefined || !hasCompiler) {
  test.skip('needs the addon and a C compiler', () => {});
} else {
  test('the example machine keeps its count while workers crash', async () => {
    const machine = build('tally.so', EXAMPLE);
    const cluster = await openCluster({ machine, durability: 'memory', memoryLogBytes: 1 << 25, shards: 1 });
    try {
      const restarted = new Promise((resolve) => cluster.once('restart', resolve));
      const votes = Array.from({ length: 2000 }, (_, i) => {
        if (i === 1000) cluster.terminateWorker(cluster.status().shards[0]?.leader ?? 0, 0);
        return cluster.propose('shard', word(i % 3));
      });
      const replies = (await Promise.all(votes)).map(votesIn);
      assert.equal(
        replies.filter((_, i) => i % 3 === 1),
        Array.from({ length: 667 }, (_, i) => i + 1),
      );
      await restarted;
      assert.is(votesIn(await cluster.read('shard', word(2))), 666);
    } finally {
      await cluster.close();
    }
  });

  test('a library declares its name and version, migrates once, and is refused when it is older', async () => {
    const versioned = (version: number): string => {
      const source = join(directory, `tally-v${version}.c`);
      writeFileSync(
        source,
        `#include "${EXAMPLE}"
        static int32_t migrate(void *machine, int32_t from, int32_t to, int32_t is_unused) {
          if (!is_unused) ((tally *)machine)->votes[7] += 100 * from + 10 * to;
          return 0;
        }
        static void before_restore(void *machine, int32_t version) { (void)machine; if (version < 1) abort(); }
        const synod_machine_identity *synod_machine_identity_v1(void) {
          static const synod_machine_identity identity = {"tally", ${version}, migrate, before_restore};
          return &identity;
        }`,
      );
      return build(`tally-v${version}.so`, source);
    };
    const [first, second] = [versioned(1), versioned(2)];
    const open = (machine: string) =>
      openCluster({ machine, directory: join(directory, 'data'), durability: 'fs', replicas: 1, shards: 1 });
    for (const [machine, version, votes] of [
      [first, 1, 1],
      [second, 2, 122],
      [second, 2, 123],
    ] as const) {
      await using cluster = await open(machine);
      assert.equal([cluster.status().machine?.name, cluster.status().machine?.activeVersion], ['tally', version]);
      assert.is(votesIn(await cluster.propose('shard', word(7))), votes);
    }
    assert.match(await open(first).then(String, String), /'tally' \(version 2\).*'tally' \(version 1\)/);
  });

  test('a restore and a migration report the due time without calling elapse', async () => {
    const source = join(directory, 'timed.c');
    writeFileSync(
      source,
      `#define synod_machine_v1 untimed
      #include "${EXAMPLE}"
      #undef synod_machine_v1
      static double due(void *machine) { return 1000 * (1 + ((tally *)machine)->votes[7]); }
      static void elapse(void *machine, double log_time_ms) { (void)log_time_ms; ((tally *)machine)->votes[7] += 1; }
      const synod_machine *synod_machine_v1(void) {
        static const synod_machine machine = {
            SYNOD_MACHINE_VERSION, open_tally, free, apply, query, freeze, read_chunk, thaw, NULL, restore, due, elapse};
        return &machine;
      }`,
    );
    const create = await loadMachine(build('timed.so', source));
    const options = { groupId: 0, replicaIndex: 0, openNative: nativeOpener(binding, 0, 0) };
    const [one, other] = [create(options), create(options)];
    new MachineCalls(one).apply(word(7));
    runSteps(other.restore(one.snapshot()) ?? []);
    assert.is(other.dueMs?.(), 2000);
    other.migrate?.(0, 1, false);
    assert.is(other.dueMs?.(), 2000);
    other.elapse?.(2000);
    assert.is(other.dueMs?.(), 3000);
  });

  test('images bring it back, and a library that is no machine says why', async () => {
    const path = build('tally-2.so', EXAMPLE);
    const options = { groupId: 0, replicaIndex: 0, openNative: nativeOpener(binding, 0, 0) };
    const create = await loadMachine(path);
    const [one, other] = [create(options), create(options)];
    const calls = new MachineCalls(one);
    for (let i = 0; i < 5; i++) calls.apply(word(7));
    const image = one.snapshot();
    calls.apply(word(7));
    runSteps(other.restore(image) ?? []);
    assert.equal(
      [one, other].map((machine) => votesIn(new MachineCalls(machine).query(word(7)))),
      [6, 5],
    );
    assert.throws(
      () => runSteps(other.restore([new Uint8Array(3)]) ?? []),
      /restore of the native machine returned -1/,
    );
    const source = join(directory, 'nothing.c');
    writeFileSync(source, 'int nothing(void) { return 0; }\n');
    const none = await loadMachine(build('nothing.so', source));
    assert.throws(() => none(options), /cannot be used as a state machine: .*synod_machine_v1/);
    const missing = await loadMachine(join(directory, 'missing.so'));
    assert.throws(() => missing(options), /missing.so/);
    assert.throws(() => missing({ groupId: 0, replicaIndex: 0 }), /needs the native addon/);
  });
}

test.run();
