import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Children } from '../../../../src/machine/indexes/children.ts';
import { draft, makeRecord, packRecord } from '../../../../src/machine/indexes/record.ts';

const test = suite('machine/indexes: the children of a node');

function recordOf(text: string): Int32Array {
  const record = makeRecord().fill(-1);
  draft.set(Buffer.from(text, 'latin1'));
  packRecord(record, 0, text.length);
  return record;
}

test('a search among children agrees with a scan, however many words their bounds share', () => {
  const tails = ['', '\0', '\0\0\0\0\0', 'a', 'z', '\xff'];
  const texts = [0, 3, 4, 9, 40, 80].flatMap((length) => tails.map((tail) => 'm'.repeat(length) + tail)).sort();
  const records = texts.map(recordOf);
  for (let start = 0; start < texts.length; start++)
    for (const stride of [1, 5, 13, texts.length - 1]) {
      const children = new Children<{ low: Int32Array; rank: number }>();
      const { all } = children;
      const check = (): void => {
        const found = records.map((record) => children.find(record).rank);
        const expected = records.map((_, i) => (all.filter(({ rank }) => rank <= i).at(-1) ?? all[0]).rank);
        assert.equal(found, expected);
      };
      for (let step = 0; step < 16; step++) {
        const rank = (start + step * stride) % texts.length;
        children.insert(all.filter((child) => child.rank < rank).length, { low: records[rank], rank });
        check();
        if (step % 4 === 3) children.remove(all[start % all.length]);
        if (step === 9) children.removeFrom(all.length >> 1);
        check();
      }
    }
});

test.run();
