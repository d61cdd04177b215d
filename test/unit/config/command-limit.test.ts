import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type NodeOptions, validateNodeOptions, withClusterLimit } from '../../../src/config/index.ts';

const [SMALL, LARGE] = [2 ** 16, 2 ** 20];

/** Resolves the options of a node whose directory holds these files. */
function configOf(files: Record<string, object>, options: NodeOptions = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'synod-limit-'));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(directory, name), JSON.stringify(content));
  const config = validateNodeOptions({ id: 1, members: '1@127.0.0.1:1', directory, ...options });
  rmSync(directory, { recursive: true });
  return config;
}

const test = suite('config/command-limit');

test('a new cluster takes 1 MiB, and an existing one the limit that it was created with', () => {
  const cases: [Record<string, object>, number][] = [
    [{}, LARGE],
    [{ 'restored.json': {} }, LARGE],
    [{ 'node.json': {} }, SMALL],
    [{ 'cluster.json': {} }, SMALL],
    [{ 'identity.json': {} }, SMALL],
    [{ 'identity.json': { shape: { payloadBytesMax: LARGE } } }, LARGE],
    [{ 'node.json': { payloadBytesMax: 200_000 } }, 200_000],
    [{ 'node.json': { payloadBytesMax: 'many' } }, SMALL],
  ];
  for (const [files, limit] of cases) assert.is(configOf(files).payloadBytesMax, limit, JSON.stringify(files));
});

test('explicit settings keep their meaning', () => {
  const sizes = (options: NodeOptions) => {
    const { payloadBytesMax, laneBytes } = configOf({}, options);
    return [payloadBytesMax, laneBytes];
  };
  assert.equal(sizes({}), [LARGE, 4 * LARGE]);
  assert.equal(sizes({ payloadBytesMax: SMALL }), [SMALL, LARGE]);
  assert.equal(sizes({ laneBytes: LARGE }), [SMALL, LARGE]);
});

test("a node that joins or rejoins takes the cluster's limit, unless it has its own", () => {
  for (const options of [{ join: true }, { lostReplicas: 'rejoin' as const }]) {
    const config = configOf({}, options);
    assert.is(withClusterLimit(config, undefined).payloadBytesMax, SMALL, 'an earlier release reports no limit');
    const { payloadBytesMax, laneBytes } = withClusterLimit(config, LARGE);
    assert.equal([payloadBytesMax, laneBytes], [LARGE, 4 * LARGE]);
  }
  for (const payloadBytesMax of [4096, SMALL])
    assert.is(withClusterLimit(configOf({}, { join: true, payloadBytesMax }), LARGE).payloadBytesMax, payloadBytesMax);
  const copied = validateNodeOptions(structuredClone(configOf({}, { join: true })));
  assert.is(withClusterLimit(copied, LARGE).payloadBytesMax, LARGE, 'as on the thread of `synod node`');
});

test.run();
