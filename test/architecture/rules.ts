/**
 * The architecture rules that concern a single file. Each returns its violations as `path:line: advice`. They are
 * deliberately simple and work line by line. A comment with `reason:` exempts its own line and the next.
 */
import type { SourceFile } from './source-file.ts';

type Ban = readonly [pattern: RegExp, advice: string];

const CORE_BANS: readonly Ban[] = [
  [/\basync\b|\bawait\b|\bPromise\b/, 'the core is synchronous'],
  [/\bDate\b|\bperformance\b|\bsetTimeout\b|\bsetInterval\b/, 'the core knows ticks, not clocks'],
  [/\bMath\.random\b/, 'randomness comes from the Prng given to the constructor'],
  [/\bSharedArrayBuffer\b|\bAtomics\b/, 'the core shares no memory'],
  [/\bBigInt\b|\bbigint\b|\b\d+n\b/, 'slots and ballots are numbers below 2^53'],
  [/\bprocess\b|\bconsole\b|\bglobalThis\b/, 'the core must not use globals'],
];

const HOT_BANS: readonly Ban[] = [
  [/\bBigInt\b|\bbigint\b|\bBig(?:Int|Uint)64Array\b|\b\d+n\b/, 'a bigint costs 40 bytes and more'],
  [/\.\.\./, 'spread and rest allocate'],
  [/\.subarray\(/, 'a view per call allocates: pass offsets'],
  [
    /\bfor(?: await)? ?\((?:const|let) .* of\b|\.forEach\(|\.entries\(\)|\.values\(\)/,
    'iterators allocate: count with an index',
  ],
];

const SOURCE_BANS: readonly Ban[] = [
  [/[^']\] as number\b|[^']\]!(?!=)/, 'an index needs no cast: noUncheckedIndexedAccess is off'],
  [/\binstanceof Promise\b/, 'an application may have replaced the global Promise: use isPromise'],
  [
    /\bawait [\w.#?]+\.(?:sync|datasync|readv|utimes)\(/,
    "file handles lack this method under Yarn's Plug'n'Play: use syncHandle or node:fs",
  ],
];

/** Invented nouns that were replaced by the field's terms. They may not return in the name of a type or function. */
const RETIRED_NOUN: Ban = [
  /\b(?:class|interface|type|function) \w*(?:Accord|Births|Thrift|Storey|Roster|Shelf|Mended|Pulse|Twin|InDoubt)(?![a-z])/,
  'use the standard term of the field',
];

/** The compiler keeps a `ReplicaView` read-only, unless it is cast or passed to `Object.assign`. */
const SEAL_BANS: readonly Ban[] = [
  [
    /\bReplicaState\b|\bObject\.assign\([\w.#]*replica\.state\b/,
    "only the core changes the core's state: add an input",
  ],
];

const BIND_BAN: Ban = [/[sS]erver\.listen\(/, 'listen with bindServer, so that an address means the same on all ports'];

const RING_BANS: readonly Ban[] = [[/\bcommit\w*\(/i, '"commit" means Paxos only: rings publish']];

const TEST_BANS: readonly Ban[] = [[/setTimeout\((?:r|res|resolve|done|settle)\b/, 'do not sleep: wait for the event']];

/** These apply to every line of every text file, including comments. */
const TEXT_BANS: readonly Ban[] = [
  // reason: this pattern must spell out the markers that it bans
  [/\b(?:TODO|FIXME|XXX|HACK)\b/, 'finish it, or write down the limit'],
  [/(?:^|[^\w.])\/(?:home|Users|root|work|mnt)\/[\w.-]+/, "no path of one person's machine"],
  // reason: this pattern must spell out the directive that it bans
  [/@ts-nocheck/, 'fix the type error'],
  [/biome-ignore [^:]*$|biome-ignore [^:]*: *(?:<explanation>)?$/, 'a suppression says why'],
];

const RELEASE_BAN: Ban = [
  /[Pp]revious release/,
  'name the release by its number, so that a search finds what has expired',
];

export const coreViolations = (file: SourceFile): string[] => banned(file, file.codeLines, CORE_BANS);
export const testViolations = (file: SourceFile): string[] => banned(file, file.codeLines, TEST_BANS);
export const textViolations = (file: SourceFile): string[] => banned(file, file.lines, TEXT_BANS);

export function sourceViolations(file: SourceFile): string[] {
  const bans = [...SOURCE_BANS, RETIRED_NOUN];
  if (!file.path.startsWith('src/paxos/')) bans.push(...SEAL_BANS);
  if (file.path !== 'src/api/net/bind-server.ts') bans.push(BIND_BAN);
  if (/^src\/(?:rings\/(?:.*ring|lane-)|replica\/requests\/)/.test(file.path)) bans.push(...RING_BANS);
  return [...banned(file, file.codeLines, bans), ...banned(file, file.lines, [RELEASE_BAN])];
}

export function hotViolations(file: SourceFile): string[] {
  if (!file.isHot) return [];
  return [...banned(file, withoutConstructors(file.codeLines), HOT_BANS), ...tryInLoopViolations(file)];
}

/** Blanks the constructors, which run only at startup and may allocate. */
function withoutConstructors(lines: readonly string[]): string[] {
  let closing = '';
  return lines.map((line) => {
    const opening = /^(\s*)constructor\(.*[{(]$/.exec(line);
    if (opening !== null) closing = `${opening[1]}}`;
    const isInside = closing !== '';
    if (line === closing) closing = '';
    return isInside ? '' : line;
  });
}

function banned(file: SourceFile, lines: readonly string[], bans: readonly Ban[]): string[] {
  const violations: string[] = [];
  for (const [index, line] of lines.entries()) {
    for (const [pattern, advice] of bans) {
      if (pattern.test(line) && !isExcused(file, index)) violations.push(`${file.path}:${index + 1}: ${advice}`);
    }
  }
  return violations;
}

function isExcused(file: SourceFile, index: number): boolean {
  return /\breason:/.test(`${file.lines[index - 1] ?? ''}\n${file.lines[index]}`);
}

/** Follows the blocks of a formatted file: a line that ends with `{` opens one, a line that starts with `}` closes one. */
function tryInLoopViolations(file: SourceFile): string[] {
  const violations: string[] = [];
  const isLoop: boolean[] = [];
  for (const [index, line] of file.codeLines.entries()) {
    const code = line.trim();
    if (code.startsWith('}')) isLoop.pop();
    if (/\btry \{/.test(code) && isLoop.includes(true) && !isExcused(file, index)) {
      violations.push(`${file.path}:${index + 1}: no try inside a loop`);
    }
    if (code.endsWith('{')) isLoop.push(/^(?:for|while|do)\b/.test(code));
  }
  return violations;
}

/** An assertion's message must be constant, because a template literal allocates even if the condition holds. */
export function assertMessageViolations(file: SourceFile): string[] {
  const violations: string[] = [];
  for (const [index, line] of file.codeLines.entries()) {
    if (!/(?:^|[^.\w])(?:assert|requires|ensures|unreachable)\(/.test(line)) continue;
    let end = index;
    while (end < file.codeLines.length - 1 && !(file.codeLines[end] as string).includes(';')) end++;
    const call = file.codeLines.slice(index, end + 1).join('\n');
    if (call.includes('`')) violations.push(`${file.path}:${index + 1}: the message of an assertion is a constant`);
  }
  return violations;
}

export function headerViolations(file: SourceFile): string[] {
  const hasHeader = /^(?:#!.*\n)?\/\*\*/.test(file.text);
  return hasHeader ? [] : [`${file.path}: start the file with a comment that says what it does`];
}
