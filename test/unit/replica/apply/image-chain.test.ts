/** Joining several parts into one image. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Begun, chainParts } from '../../../../src/replica/apply/image-chain.ts';

const HEAD = Uint8Array.of(1);

/** Returns a part with the given chunks, which adds its name to `ended` when it is released. */
function part(chunks: number[], ended: string[], name: string): Begun {
  const rest = (function* () {
    try {
      for (const chunk of chunks) yield Uint8Array.of(chunk);
    } finally {
      ended.push(name);
    }
  })();
  return { first: rest.next(), rest };
}

const test = suite('replica/apply/image-chain');

test('chainParts yields the head and then every part, including parts without chunks', () => {
  const ended: string[] = [];
  const image = chainParts(HEAD, [part([2, 3], ended, 'a'), part([], ended, 'b'), part([4], ended, 'c')]);
  assert.equal(
    Array.from(image, ([byte]) => byte),
    [1, 2, 3, 4],
  );
  assert.equal(ended.sort(), ['a', 'b', 'c']);
});

test('abandoning an image releases all its parts', () => {
  const ended: string[] = [];
  const image = chainParts(HEAD, [part([2, 3], ended, 'a'), part([4], ended, 'b')]);
  image.next();
  image.next();
  image.return(undefined);
  assert.equal(ended, ['a', 'b']);
});

test('a chunk that does not consist of bytes fails the image', () => {
  const imageOf = (chunk: unknown): Uint8Array[] => {
    const rest = [chunk as Uint8Array].values();
    return [...chainParts(HEAD, [{ first: rest.next(), rest }])];
  };
  for (const chunk of [Uint32Array.of(1000), Float64Array.of(0.5), new ArrayBuffer(4), 'text', 7])
    assert.throws(() => imageOf(chunk), /must return a list of Uint8Array chunks/);
  assert.is(imageOf(Buffer.from('text')).length, 2);
});

test.run();
