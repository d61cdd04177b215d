import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { formatChecked, parseChecked } from '../../../../src/storage/datadir/checked-json.ts';

const CONTENT = { shards: 2, routesByTag: true, cluster: 'é, "crc32c": 1}', options: { crc32c: 7 } };

const test = suite('storage/datadir/checked-json');

test('the content is read back without its checksum', () => {
  for (const content of [CONTENT, {}]) assert.equal(parseChecked(formatChecked(content)), content);
});

test('no flipped bit changes a field unnoticed', () => {
  const bytes = Buffer.from(formatChecked(CONTENT));
  for (let bit = 0; bit < 8 * bytes.lastIndexOf(','); bit++) {
    const damaged = Buffer.from(bytes);
    damaged[bit >> 3] ^= 1 << (bit & 7);
    assert.throws(() => parseChecked(damaged.toString()));
  }
});

test('a file that an earlier release has changed is accepted with its outdated checksum', () => {
  const changed = `${JSON.stringify({ ...JSON.parse(formatChecked(CONTENT)), shards: 3 })}\n`;
  assert.equal(parseChecked(changed), { ...CONTENT, shards: 3 });
});

test.run();
