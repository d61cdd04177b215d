/** "Did you mean …?" suggestions for misspelled options and environment variables. */
import { distance } from 'fastest-levenshtein';

const NAME_LENGTH_MAX = 100;
/** The largest edit distance at which a name is still suggested. */
const MISSPELT_MAX = 3;

/** Returns the entry of `names` that is closest to `name`, or undefined if none is close. */
export function suggestName(name: string, names: readonly string[]): string | undefined {
  if (name.length > NAME_LENGTH_MAX) return undefined;
  const plain = (text: string): string => text.toLowerCase().replace(/[^a-z0-9]/g, '');
  const wanted = plain(name);
  let best: string | undefined;
  let bestDistance = Math.min(MISSPELT_MAX, Math.ceil(wanted.length / 3)) + 1;
  for (const candidate of names) {
    const edits = distance(wanted, plain(candidate));
    if (edits < bestDistance) [best, bestDistance] = [candidate, edits];
  }
  return best;
}
