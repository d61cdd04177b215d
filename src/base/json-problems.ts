/** Finds what `JSON.parse` would silently round in a text, and nesting that would later exhaust the stack. */
import { readUtf8 } from './utf8.ts';

export const ROUNDED = 'would be rounded; put it in quotes to pass it as text, or use fewer digits';
export const tooDeep = (nestingMax: number): string =>
  `objects and lists are nested more than ${nestingMax} levels deep`;

const DECIMAL = /^[-+]?(\d*)(?:\.(\d*))?(?:e[-+]?\d+)?$/i;
const INTEGER = /^[-+]?\d+$/;
const NUMBER_SHOWN_MAX = 40;
/** A double keeps every number of this many digits, and is itself identified by DOUBLE_DIGITS. */
const EXACT_DIGITS = 15;
const DOUBLE_DIGITS = 17;
/** The most digits that `toPrecision` gives. */
const PRECISION_MAX = 100;
const [QUOTE, BACKSLASH, PLUS, MINUS, DOT, ZERO, NINE, LOWER_E, OPENING, CLOSING] = Buffer.from('"\\+-.09e{}');
/** Turns `E` into `e`, and a square bracket into a brace. */
const LOWER_CASE = 0x20;

/** True if `value`, which was read from `text`, has lost digits or is an integer that not every reader keeps. */
export function isRounded(text: string, value: number): boolean {
  if (INTEGER.test(text)) return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  const shortest = String(value);
  if (text === shortest) return false;
  const digits = significantDigits(text);
  return digits === undefined ? Math.abs(value) > Number.MAX_SAFE_INTEGER : digits !== significantDigits(shortest);
}

/** Like `isRounded`, but accepts a double in any form in which a library prints it, such as 0.10000000000000001 for 0.1. */
export function isNoDouble(text: string, value: number): boolean {
  if (!isRounded(text, value)) return false;
  const digits = significantDigits(text) ?? '';
  const { length } = digits;
  if (length >= PRECISION_MAX || INTEGER.test(text) || !Number.isFinite(value)) return true;
  // RapidJSON prints any digits that read back as the double. A whole number of that length may be an id.
  const mayBeId = Number.isInteger(value) && Math.abs(value) <= 10 ** DOUBLE_DIGITS;
  if (length > EXACT_DIGITS && length <= DOUBLE_DIGITS && !mayBeId) return false;
  // Any other digits must be the double's own. C rounds a final 5 to even, and `toPrecision` always up.
  const digitsOf = (count: number): string | undefined => significantDigits(value.toPrecision(count));
  return digits !== digitsOf(length) && `${digits}5` !== digitsOf(length + 1);
}

/** Returns undefined for another notation, such as hexadecimal. */
function significantDigits(text: string): string | undefined {
  const [, whole, fraction = ''] = DECIMAL.exec(text) ?? [];
  return whole === undefined ? undefined : (/[1-9](?:\d*[1-9])?/.exec(whole + fraction)?.[0] ?? '');
}

/** Describes the first number in a JSON text that `isRefused` finds, or nesting beyond `nestingMax`. */
export function findJsonProblem(json: Uint8Array, nestingMax: number, isRefused = isRounded): string | undefined {
  for (let at = 0, depth = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === QUOTE) at = closingQuote(json, at);
    else if (byte >= ZERO && byte <= NINE) {
      const from = json[at - 1] === MINUS ? at - 1 : at;
      while (isDigitOrDot(json[at + 1])) at++;
      if (at - from < EXACT_DIGITS && (json[at + 1] | LOWER_CASE) !== LOWER_E) continue;
      while (isOfNumber(json[at + 1])) at++;
      const text = readUtf8(json, from, at + 1);
      if (isRefused(text, Number(text))) return describe(text);
    } else if ((byte | LOWER_CASE) === CLOSING) depth -= 1;
    else if ((byte | LOWER_CASE) === OPENING && ++depth > nestingMax) return tooDeep(nestingMax);
  }
  return undefined;
}

function describe(number: string): string {
  const shown = `the number ${number.slice(0, NUMBER_SHOWN_MAX)}`;
  const isExact = INTEGER.test(number) && Number.isFinite(Number(number)) && BigInt(number) === BigInt(Number(number));
  return isExact ? `${shown} is 2^53 or more in size, where most integers ${ROUNDED}` : `${shown} ${ROUNDED}`;
}

function closingQuote(json: Uint8Array, opening: number): number {
  let at = opening + 1;
  while (at < json.length && json[at] !== QUOTE) at += json[at] === BACKSLASH ? 2 : 1;
  return at;
}

const isDigitOrDot = (byte: number): boolean => (byte >= ZERO && byte <= NINE) || byte === DOT;
const isOfNumber = (byte: number): boolean =>
  isDigitOrDot(byte) || (byte | LOWER_CASE) === LOWER_E || byte === PLUS || byte === MINUS;
