/**
 * The property names that api/codecs/small-json has met, and which name tends to follow which. Values of one kind repeat their
 * names in one order, so the reader and the writer mostly confirm a guess. Nothing here affects a result.
 */
export interface Name {
  /** The interned string. */
  readonly text: string;
  /** The length of the JSON text `"name"`, and its first and last four bytes. The mask shortens `first` to that length. */
  readonly length: number;
  readonly first: number;
  readonly firstMask: number;
  readonly last: number;
  /** The JSON text `"name":` in 4-byte words. */
  readonly words: readonly number[];
  /** A serial number. The first NAME_SITES names each have a site of their own in `setProperty`. */
  readonly site: number;
}

const NAME_SITES = 48;
const SLOT_BITS = 11;
/**
 * Objects that serve as maps have ever new names. After the first EAGER_NAMES, only one in LEARNED_EVERY is therefore
 * added, and the table is emptied at NAMES_MAX.
 */
const EAGER_NAMES = 256;
const LEARNED_EVERY = 64;
const NAMES_MAX = 2048;
const NAME_LENGTH_MAX = 60;

const names = new Map<string, Name>();
let serial = 0;
let misses = 0;

function createName(given: string, site: number): Name {
  const [text] = Object.keys({ [given]: 0 });
  const quoted = `"${text}":`;
  const wordAt = (at: number): number =>
    quoted.charCodeAt(at) |
    (quoted.charCodeAt(at + 1) << 8) |
    (quoted.charCodeAt(at + 2) << 16) |
    (quoted.charCodeAt(at + 3) << 24);
  const words: number[] = [];
  for (let at = 0; at < quoted.length; at += 4) words.push(wordAt(at));
  const length = quoted.length - 1;
  const firstMask = length < 4 ? (1 << (8 * length)) - 1 : -1;
  return { text, length, first: words[0] & firstMask, firstMask, last: wordAt(length - 4), words, site };
}

/** Precedes the first name of a text, and fills the slots that have no guess yet. */
export const NO_NAME = createName('', NAME_SITES);
/** The guesses, by `slotAfter`. */
export const successors = Array.from({ length: 1 << SLOT_BITS }, () => NO_NAME);

/** `one` and `other` are any two features of the next name that are cheap to read. */
export const slotAfter = (last: Name, one: number, other: number): number =>
  Math.imul((last.site << 14) + (one << 7) + other, 0x9e3779b1) >>> (32 - SLOT_BITS);

/**
 * Returns undefined for a name that is long, needs escapes or is not added yet. So it does for one that
 * `Object.prototype` has too, because assigning it could run a setter, as with `__proto__`, or fail if that is frozen.
 */
export function knownName(text: string): Name | undefined {
  let name = names.get(text);
  if (name !== undefined || text.length > NAME_LENGTH_MAX) return name;
  misses = (misses + 1) % LEARNED_EVERY;
  if (names.size >= EAGER_NAMES && misses !== 0) return undefined;
  if (!/^[ !#-[\]-~]*$/.test(text) || text in Object.prototype) return undefined;
  if (names.size === NAMES_MAX) names.clear();
  name = createName(text, serial++ & 0xffffff);
  names.set(name.text, name);
  return name;
}
