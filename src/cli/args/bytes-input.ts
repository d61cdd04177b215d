/** Reads bytes for a command from an argument, as text or hexadecimal, or from standard input. */
import { inspect } from 'node:util';
import { GrowingBytes } from '../../base/growing-bytes.ts';
import { PAYLOAD_BYTES_MAX } from '../../base/limits.ts';
import { readValidUtf8 } from '../../base/valid-utf8.ts';
import { FlagError } from './flags.ts';

/** Two digits for each byte, and as much again for white space. */
const HEX_BYTES_MAX = 4 * PAYLOAD_BYTES_MAX;

/** Returns the bytes of the command-line argument `word`, or reads standard input if `word` is undefined or '-'. */
export async function readBytes(
  word: string | undefined,
  isHex: boolean,
  input: AsyncIterable<Uint8Array> = process.stdin,
): Promise<Uint8Array> {
  if (word !== undefined && word !== '-') return isHex ? fromHex(word) : new TextEncoder().encode(word);
  if (!isHex) return await readAll(input, PAYLOAD_BYTES_MAX);
  // Tools such as `xxd -p` and `od` put line ends or spaces between the bytes.
  const text = (await readAll(input, HEX_BYTES_MAX)).toString();
  return fromHex(text.trim().replace(/(\S\S)\s*/g, '$1'));
}

async function readAll(input: AsyncIterable<Uint8Array>, bytesMax: number): Promise<Buffer> {
  const received = new GrowingBytes(bytesMax);
  let length = 0;
  for await (const chunk of input) {
    length += chunk.length;
    if (length > bytesMax) throw new FlagError('-', `standard input is longer than the limit of ${bytesMax} bytes`);
    received.add(chunk);
  }
  return received.take();
}

function fromHex(word: string): Uint8Array {
  if (word.length % 2 === 0 && /^[0-9a-fA-F]*$/.test(word)) return Buffer.from(word, 'hex');
  throw new FlagError(
    '--hex',
    `expected hexadecimal with two digits per byte, got ${inspect(word.slice(0, 100), { breakLength: Number.POSITIVE_INFINITY })}`,
  );
}

/** Decodes the bytes, or returns undefined if they are not valid UTF-8. */
export const textOf = readValidUtf8;

/** Returns the representation of bytes in JSON output. */
export function jsonBytes(bytes: Uint8Array): { text: string | null; base64: string } {
  return { text: textOf(bytes) ?? null, base64: Buffer.from(bytes).toString('base64') };
}
