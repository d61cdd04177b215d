/** Tests sizes with units, in options, flags, the environment and files. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { sizeIn } from '../../../src/cli/args/flags.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { SETTINGS } from '../../../src/config/settings.ts';
import { parseSize } from '../../../src/config/sizes.ts';

const test = suite('config/sizes');

async function failureOf(flags: Record<string, string>): Promise<string> {
  return loadConfig({ options: { durability: 'memory' }, flags }).then(
    () => 'accepted',
    (error: Error) => error.message,
  );
}

test('binary units are powers of 1024, and decimal units are powers of 1000', () => {
  const sizes = { '512MiB': 2 ** 29, '2Gi': 2 ** 31, '2GB': 2e9, '64 kB': 64_000, '1.5gib': 1.5 * 2 ** 30 };
  for (const [text, bytes] of Object.entries({ ...sizes, '4.35MB': 4_350_000, '1TiB': 2 ** 40, '64B': 64, 64: 64 }))
    assert.is(parseSize(text), bytes, text);
});

test('other text is no size', () => {
  for (const text of ['', 'MiB', '-1MiB', '1.5', '1.5B', '1,5GiB', '1e3', '1PiB', '1MiBs', '2G', '2gb', '2Gb'])
    assert.is(parseSize(text), undefined, text);
});

test('every setting in bytes accepts a unit', () => {
  const inBytes = SETTINGS.filter(({ name }) => name.includes('Bytes'));
  assert.ok(inBytes.length >= 8);
  for (const { name, default: preset, read, parse } of inBytes) {
    const bytes = typeof preset === 'number' ? preset : 2 ** 30;
    assert.is(read(parse?.(`${bytes / 1024}KiB`)), bytes, name);
  }
});

test('options, flags, the environment and files accept units', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-sizes-'));
  const file = join(directory, 'synod.yaml');
  writeFileSync(file, 'snapshotLogBytes: 512MiB\n');
  const { config } = await loadConfig({
    options: { durability: 'memory', batchBytes: '64KiB' },
    flags: { memoryBytesMax: '2GB' },
    environment: { SYNOD_MEMORY_LOG_BYTES: '2Gi' },
    file,
  }).finally(() => rmSync(directory, { recursive: true }));
  const { batchBytes, memoryBytesMax, memoryLogBytes, snapshotLogBytes } = config;
  assert.equal([batchBytes, memoryBytesMax, memoryLogBytes, snapshotLogBytes], [2 ** 16, 2e9, 2 ** 31, 2 ** 29]);
});

test('an ambiguous unit is rejected with both readings', async () => {
  assert.is(
    await failureOf({ memoryBytesMax: '512m' }),
    'memoryBytesMax (flag --memory-bytes-max): "512m" is invalid; expected 512MiB (536870912 bytes) or 512MB ' +
      '(512000000 bytes), because this unit is ambiguous',
  );
});

test('a size outside the range is shown in bytes, and other text gets the range', async () => {
  assert.match(await failureOf({ laneBytes: '4MB' }), /expected a power of two, .*, but 4MB is 4000000 bytes$/);
  assert.match(await failureOf({ memoryBytesMax: 'much' }), /with a unit such as MiB, or 'auto'$/);
});

test("a command's size flag accepts a unit within its range", () => {
  assert.equal(['1KiB', '64', '3KiB', '1K'].map(sizeIn(0, 2048).parse as (text: string) => unknown), [
    1024,
    64,
    undefined,
    undefined,
  ]);
});

test.run();
