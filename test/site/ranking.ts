/**
 * The matching and ranking of the site's search. `plugin.mjs` puts the compiled file in front of `search.js`, so it
 * must import nothing.
 */

/** A section of a page, or a declaration of the API. */
export interface Entry {
  readonly url: string;
  readonly title: string;
  /** The title of the page, or the owner of the declaration. */
  readonly place: string;
  readonly text: string;
  readonly kind: 'guide' | 'reference' | 'rare case' | 'api' | 'changelog';
}

export interface Result {
  readonly entry: Entry;
  /** The start and end of the best match in the entry's text, if the text has one. */
  readonly mark: readonly [number, number] | undefined;
}

const RESULTS_MAX = 30;
const WEIGHTS = { guide: 1, reference: 0.7, 'rare case': 0.35, api: 0.4, changelog: 1 };

/** A section need not contain these words of a query such as "how do I add a node". */
const FILLER = /^(?:an?|the|to|of|in|on|for|with|and|or|is|are|how|what|do|does|can|i|my)$/i;
/** A word starts after a character that is no letter or digit, or at a capital inside a name such as `proposeAtomic`. */
const WORD_START = '(?:(?<![A-Za-z\\d])|(?<=[a-z])(?=[A-Z]))';
const WORD_END = '(?![a-z\\d])';

/** The flag `i` would also apply to the capitals of `WORD_START`. */
const anyCase = (word: string): string => word.replace(/[a-z]/g, (letter) => `[${letter}${letter.toUpperCase()}]`);

/** Returns a pattern for the whole word with any regular ending, so that "retry" and "retries" find each other. */
function formsOf(word: string): string {
  const [, stem = word, ending = ''] = /^(.{3,}?)(ies|ied|ying|ing|ed|es|(?<=t)ions?|(?<!s)s|e|y)$/.exec(word) ?? [];
  if (stem.length < 3) return anyCase(word) + WORD_END;
  // Only a word that has lost a vowel may gain one. Otherwise "cors" would find "cores".
  const withVowel = ending === '' || ending === 's' ? '(?<=ss|x|h)es' : 'ies|ied|ying|es|e|y';
  const single = stem.replace(/([gmnpt])\1$/, '$1');
  const endings = `${stem.at(-1)}?(?:ing|ed)|(?<=t)ions?|s|${withVowel}`;
  return `(?:${anyCase(word)}|${anyCase(single)}(?:${endings})?)${WORD_END}`;
}

/** Matches the words in order, with only punctuation or short words between them. */
function phraseOf(patterns: readonly string[]): RegExp {
  return new RegExp(WORD_START + patterns.join('[\\W_]*(?:(?:an?|the|of|to|and)[ -])?'), 'g');
}

/**
 * Returns the entries in which every word of the query starts a word, best first. A title counts more than a text, and
 * a phrase more than its scattered words. Entries that have the whole words come first, and the changelog's come last.
 */
export function search(entries: readonly Entry[], query: string): Result[] {
  const typed = query.toLowerCase().match(/(?:(?<!\S)--)?[\p{L}\d]+/gu) ?? [];
  const words = typed.every((word) => FILLER.test(word)) ? typed : typed.filter((word) => !FILLER.test(word));
  if (words.length === 0) return [];
  const starts = words.map((word) => phraseOf([`(?:${formsOf(word)}|${anyCase(word)})`]));
  const wholes = words.map((word) => phraseOf([formsOf(word)]));
  const phrases = [phraseOf(typed.map(anyCase)), phraseOf(words.map(formsOf))];
  // A query that is written as code, such as `openCluster` or `node.backup()`, asks for that declaration.
  const name = /[a-z][A-Z]|\w\(|\w\.[a-z]/.test(query) ? /(\w+)\s*(?:\(.*)?$/.exec(query)?.[1] : undefined;
  const isNamed = ({ kind, title }: Entry): boolean => kind === 'api' && title === name;

  function tierOf(entry: Entry): number | undefined {
    if (isNamed(entry)) return 0;
    const all = `${entry.title} ${entry.place} ${entry.text}`;
    if (!starts.every((word) => all.search(word) >= 0)) return undefined;
    return (wholes.every((word) => all.search(word) >= 0) ? 1 : 2) + (entry.kind === 'changelog' ? 2 : 0);
  }

  function scoreOf(entry: Entry): number {
    const { url, title, place, text, kind } = entry;
    const share = (part: string): number => starts.filter((word) => part.search(word) >= 0).length / words.length;
    if (isNamed(entry)) return share(place);
    const covered = Math.max(...phrases.map((phrase) => (title.match(phrase)?.[0].length ?? 0) / (title.length || 1)));
    const often = (pattern: RegExp): number => Math.log2(1 + (text.match(pattern)?.length ?? 0));
    const inText = often(phrases[1]) + Math.min(1, often(phrases[0])) + Math.min(...wholes.map(often)) / 2;
    const isTop = kind !== 'api' && !url.includes('#');
    return (1 + (isTop ? 9 : 5) * share(title) ** 2 + 6 * covered + share(place) + inText) * WEIGHTS[kind];
  }

  function markOf({ text }: Entry): Result['mark'] {
    for (const pattern of [phrases[1], ...starts])
      for (const match of text.matchAll(pattern)) return [match.index, match.index + match[0].length];
    return undefined;
  }

  return entries
    .flatMap((entry) => {
      const tier = tierOf(entry);
      return tier === undefined ? [] : [{ entry, tier, score: scoreOf(entry) }];
    })
    .sort((one, other) => one.tier - other.tier || other.score - one.score)
    .slice(0, RESULTS_MAX)
    .map(({ entry }) => ({ entry, mark: markOf(entry) }));
}
