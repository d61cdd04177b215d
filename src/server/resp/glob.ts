/**
 * Matches keys against the glob patterns of the Redis commands SCAN and KEYS: `*`, `?`, `[a-z]`, `[^a]` and `\` as an
 * escape. Matching backtracks only to the most recent `*`, so it never takes exponential time.
 */
import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { reject } from './replies.ts';

const STAR = -1;
const ANY = -2;
const PATTERN_BYTES_MAX = 2 * KEY_BYTES_MAX;

/**
 * One element of a glob pattern: a literal byte, STAR (`*`), ANY (`?`), or a character class such as `[a-z]`. A class
 * is a 256-entry table with 1 for each byte that matches.
 */
type Token = number | Uint8Array;

export class Glob {
  /** Every matching key begins with these bytes. */
  readonly prefix: Buffer;
  readonly #tokens: Token[] = [];

  constructor(pattern: Buffer) {
    if (pattern.length > PATTERN_BYTES_MAX) reject(`ERR a pattern has at most ${PATTERN_BYTES_MAX} bytes`);
    const text = pattern.toString('latin1');
    for (const [token, negation, members] of text.matchAll(/\[(\^?)((?:\\.|[^\]])*)\]?|\\.|./gs)) {
      if (members !== undefined) this.#tokens.push(classOf(members, negation === '^'));
      else this.#tokens.push(token === '*' ? STAR : token === '?' ? ANY : token.charCodeAt(token.length - 1));
    }
    const wild = this.#tokens.findIndex((token) => typeof token !== 'number' || token < 0);
    const literals = this.#tokens.slice(0, Math.min(wild < 0 ? this.#tokens.length : wild, KEY_BYTES_MAX));
    this.prefix = Buffer.from(literals as number[]);
  }

  matches(key: Uint8Array): boolean {
    const tokens = this.#tokens;
    let [next, afterStar, retryAt] = [0, -1, 0];
    for (let at = 0; at < key.length;) {
      const token = tokens[next];
      if (token === STAR) {
        afterStar = ++next;
        retryAt = at;
      } else if (typeof token === 'object' ? token[key[at]] === 1 : token === ANY || token === key[at]) {
        next += 1;
        at += 1;
      } else {
        if (afterStar < 0) return false;
        next = afterStar;
        at = ++retryAt;
      }
    }
    while (tokens[next] === STAR) next += 1;
    return next === tokens.length;
  }
}

function classOf(members: string, isNegated: boolean): Uint8Array {
  const table = new Uint8Array(256).fill(Number(isNegated));
  for (const [member] of members.matchAll(/\\.|.-.|./gs)) {
    const last = member.charCodeAt(member.length - 1);
    const first = member.length === 3 ? member.charCodeAt(0) : last;
    table.fill(Number(!isNegated), Math.min(first, last), Math.max(first, last) + 1);
  }
  return table;
}
