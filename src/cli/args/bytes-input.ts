/** Reads bytes for a command from an argument, as text or hexadecimal, or from standard input. */
import { PAYLOAD_BYTES_MAX } from '../../base/limits.ts';
import { FlagError } from './flags.ts';

/** Returns the bytes of the command-line argument `word`, or reads standard input if `word` is undefined or '-'. */
export async function readBytes(
  word: string | undefined,
  isHex: boolean,
  input: AsyncIterable<Uint8Array> = process.stdin,
): Promise<Uint8Array> {
  if (word === undefined || word === '-') return await readAll(input);
  return isHex ? fromHex(word) : new TextEncoder().encode(word);
}

async function readAll(input: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let length = 0;
  for await (const chunk of input) {
    length += chunk.length;
    if (length > PAYLOAD_BYTES_MAX)
      throw new FlagError('-', `standard input is longer than the limit of ${PAYLOAD_BYTES_MAX} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function fromHex(word: string): Uint8Array {
  if (word.length % 2 === 0 && /^[0-9a-fA-F]*$/.test(word)) return Buffer.from(word, 'hex');
  throw new FlagError('--hex', `expected hexadecimal with two digits per byte, got '${word.slice(0, 100)}'`);
}

/** Decodes the bytes, or returns undefined if they are not valid UTF-8. */
export function textOf(bytes: Uint8Array): string | undefined {
  try {
    return new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Returns the representation of bytes in JSON output. */
export function jsonBytes(bytes: Uint8Array): { text: string | null; base64: string } {
  return { text: textOf(bytes) ?? null, base64: Buffer.from(bytes).toString('base64') };
}
