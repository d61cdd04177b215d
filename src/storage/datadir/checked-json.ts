/**
 * The text of a metadata file: one line of JSON whose last field is a checksum of the others. Without it, one changed
 * character could silently select another shard count or routing.
 *
 *   {"format":5,"shards":2, "crc32c": 123456789}
 *
 * A stored file may have an outdated field without spaces, from a writer that only carried it along. Only the form with
 * spaces is therefore checked.
 */
import { crc32c } from '../../base/crc32c.ts';

const CHECKSUM = /, "crc32c": (\d+)\}\s*$/;

export class ChecksumError extends Error {}

function checksumOf(text: string): number {
  const bytes = Buffer.from(text);
  return crc32c(bytes, 0, bytes.length, 0) >>> 0;
}

export function formatChecked(content: object): string {
  const fields = JSON.stringify(content).slice(0, -1);
  return fields === '{' ? '{}\n' : `${fields}, "crc32c": ${checksumOf(fields)}}\n`;
}

/** Returns the content without its checksum. Throws if the text is damaged. */
export function parseChecked<T>(text: string): T {
  const found = CHECKSUM.exec(text);
  if (found !== null && Number(found[1]) !== checksumOf(text.slice(0, found.index)))
    throw new ChecksumError('The checksum does not match.');
  const { crc32c: _checksum, ...content } = JSON.parse(text);
  return content as T;
}
