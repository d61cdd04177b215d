/** Prints records one to a line: as JSON, or as columns in which users' text stays text. */
import { printable, printableJson } from '../../base/printable.ts';
import { textOrHex } from '../../base/valid-utf8.ts';
import type { FlagValues } from '../args/flags.ts';

type Columns = readonly (string | Uint8Array)[];

/** A long list is written in pieces of about this many characters. */
const PIECE_LENGTH = 1 << 15;

/** Quotes and escapes text with which stored data could add output lines, control the terminal or turn the writing direction. */
function quoted(value: string | Uint8Array): string {
  const text = typeof value === 'string' ? value : textOrHex(value);
  return printable(text) === text ? text : printableJson(text);
}

export function lineOf(values: FlagValues, record: () => object, columns: Columns): string {
  return `${values['json'] === true ? printableJson(record()) : columns.map(quoted).join('\t')}\n`;
}

/**
 * Resolves once `text` is written, so that a slow consumer of stdout slows the command down. Resolves with false if the
 * write failed, for example on a closed pipe.
 */
const write = (text: string): Promise<boolean> =>
  new Promise((resolve) => process.stdout.write(text, (error) => resolve(!error)));

export const print = (values: FlagValues, record: object, columns: Columns): Promise<boolean> =>
  write(lineOf(values, () => record, columns));

/** Prints a line for each item, until they end or a write fails. Resolves with true if all were written. */
export async function printAll<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  toLine: (item: Item) => string,
): Promise<boolean> {
  let piece = '';
  let isWritten = true;
  try {
    for await (const item of items) {
      piece += toLine(item);
      if (piece.length < PIECE_LENGTH) continue;
      isWritten = await write(piece);
      piece = '';
      if (!isWritten) break;
    }
  } finally {
    if (piece !== '') isWritten = await write(piece);
  }
  return isWritten;
}
