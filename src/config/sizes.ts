/**
 * Reads a number of bytes that is written with a unit. `MiB` and `Mi` are powers of 1024, and `MB` is a power of 1000.
 * Other tools disagree about `512M` and `512mb`, so those forms are rejected with both readings.
 */
import type { Range } from './value-types.ts';

/** The words that a size setting adds to the description of its range. */
export const WITH_UNIT = ', in bytes or with a unit such as MiB';

const PREFIXES = 'KMGT';
const SIZE = /^(\d{1,16})(?:\.(\d{1,6}))?\s?(?:b|([kmgt])(ib?|b|))?$/i;

/** Extends a range of whole numbers to sizes with a unit. */
export function size(bytes: Range): Range {
  return {
    allowed: `${bytes.allowed}${WITH_UNIT}`,
    read: (value) => bytes.read(typeof value === 'string' ? parseSize(value) : value),
    parse: (text) => (/^\d+$/.test(text) ? bytes.parse?.(text) : text),
    expectedFor(value) {
      if (typeof value !== 'string') return undefined;
      const count = parseSize(value);
      return count === undefined ? describeChoices(value) : `${bytes.allowed}, but ${value} is ${count} bytes`;
    },
  };
}

/** Returns the bytes that `text` stands for, rounded down, or undefined if it is no size or is ambiguous. */
export function parseSize(text: string): number | undefined {
  const [, whole, fraction = '', prefix, suffix = ''] = SIZE.exec(text) ?? [];
  if (whole === undefined || isAmbiguous(prefix, suffix)) return undefined;
  if (prefix === undefined) return fraction === '' ? Number(whole) : undefined;
  const unit = (suffix === 'B' ? 1000n : 1024n) ** BigInt(PREFIXES.indexOf(prefix.toUpperCase()) + 1);
  return Number((BigInt(whole + fraction) * unit) / 10n ** BigInt(fraction.length));
}

function isAmbiguous(prefix: string | undefined, suffix: string): boolean {
  return prefix !== undefined && (suffix === '' || suffix === 'b');
}

/** Names the two readings of an ambiguous size. Returns undefined for any other text. */
function describeChoices(text: string): string | undefined {
  const [, whole, fraction, prefix, suffix = ''] = SIZE.exec(text) ?? [];
  if (!isAmbiguous(prefix, suffix)) return undefined;
  const stem = `${whole}${fraction === undefined ? '' : `.${fraction}`}${prefix.toUpperCase()}`;
  const [binary, decimal] = [`${stem}iB`, `${stem}B`].map((form) => `${form} (${parseSize(form)} bytes)`);
  return `${binary} or ${decimal}, because this unit is ambiguous`;
}
