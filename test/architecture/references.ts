/** Checks that the rule numbers, source paths and links in comments and Markdown refer to something that exists. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import type { SourceFile } from './source-file.ts';

const RULE_NUMBER = /(?<![\w/.-])[A-Z]\d{1,2}(?![\w-])/g;
/** A rule is defined by a table row of PROTOCOL.md, by a contract, or by a comment line that starts with its number. */
const RULE_DEFINITION = /^\| `?([A-Z]\d+)\b|(?:\b(?:ensures|requires) +|'|^ *(?:\/\/|\/?\*+) +)([A-Z]\d+)(?::| {2})/gm;
/** The JavaScript engine and the levels of CPU caches look like rule numbers. */
const NOT_RULES = ['V8', 'L1', 'L2', 'L3'];

const AREAS =
  'src|test|bench|native|workers|base|api|config|paxos|platform|storage|transport|machine|replica|engine|rings|coordinator';
/** A file name with a source extension, or a path that starts with a top-level folder or an area. */
const PATH = new RegExp(
  `(?<![\\w/.<>*$}-])(?:[\\w/-]+(?:\\.\\w+)*\\.(?:ts|md|cc)\\b|(?:${AREAS}|client|server|cli)/[\\w/.-]*\\w)`,
  'g',
);

export function ruleNumberViolations(files: readonly SourceFile[]): string[] {
  const definitions = files
    .filter(({ path }) => !path.endsWith('.test.ts'))
    .flatMap(({ text }) => Array.from(text.matchAll(RULE_DEFINITION), (match) => match[1] ?? match[2]));
  const known = new Set([...definitions, ...NOT_RULES]);
  return findInProse(files, RULE_NUMBER, (name) => known.has(name), 'is not a defined rule');
}

/** A comment that states a rule, as opposed to an assertion message that cites one. */
const RULE_STATEMENT = /^ *(?:\/\/|\/?\*+) +(?:(?:ensures|requires) +([A-Z]\d+):|([A-Z]\d+) {2})/gm;

/** Reports each rule number that the comments of two files state, so that a citation could mean either. */
export function ambiguousRuleViolations(files: readonly SourceFile[]): string[] {
  const homes = new Map<string, Set<string>>();
  for (const { path, text } of files)
    for (const [, contract, rule] of text.matchAll(RULE_STATEMENT))
      homes.set(contract ?? rule, (homes.get(contract ?? rule) ?? new Set<string>()).add(path));
  return [...homes]
    .filter(([, paths]) => paths.size > 1)
    .map(([name, paths]) => `${name} is defined in ${[...paths].join(' and ')}: use a free letter of PROTOCOL.md`);
}

/** A cited path may omit its leading folders and its extension. An example file can be written as `./name.ts`. */
export function pathViolations(files: readonly SourceFile[], tree: readonly string[]): string[] {
  const paths = ['README.md', 'CHANGELOG.md', ...tree].map((path) => `/${path}\n`).join('');
  const exists = (cited: string): boolean => ['\n', '/', '.'].some((end) => paths.includes(`/${cited}${end}`));
  return findInProse(files, PATH, exists, 'does not exist');
}

/** The target of a relative link or image. */
const LINK = /(?<=\]\()(?!\w+:)[^)\s]+(?=\))/g;

export function linkViolations(root: string, files: readonly SourceFile[]): string[] {
  const pages = files.filter(({ path }) => path.endsWith('.md'));
  const anchors = new Set(pages.flatMap(listAnchors));
  const resolves = (link: string, page: SourceFile): boolean => {
    const [file, anchor] = link.split('#');
    const path = file === '' ? page.path : posix.join(posix.dirname(page.path), file);
    return anchor === undefined ? existsSync(join(root, path)) : anchors.has(`${path}#${anchor}`);
  };
  return findInProse(pages, LINK, resolves, 'is a broken link');
}

/** A page of the manual, with the heading in double quotes that may precede it. */
const CITATION = /(?:"([^"\n]+)" in )?(?:src\/docs\/)?(?<![\w.-])([a-z-]+\.md)\b/g;

/** Reports each page or heading that a source file cites, as in an error message, and that the manual lacks. */
export function citationViolations(sources: readonly SourceFile[], manual: readonly SourceFile[]): string[] {
  return sources.flatMap(({ path, text }) => {
    // A long message is a sum of string literals.
    const citations = text.replace(/['`] \+\s*['`]/g, '').matchAll(CITATION);
    return Array.from(citations)
      .filter(([, heading, name]) => {
        const page = manual.find((file) => file.path === `src/docs/${name}`);
        const isCited = (line: string): boolean => /^#+ (.*)/.exec(line)?.[1].replaceAll('`', '') === heading;
        return page === undefined || (heading !== undefined && !page.proseLines.some(isCited));
      })
      .map(([citation]) => `${path}: the manual has no ${citation}`);
  });
}

/** Reports each link that leads out of the installed package, whose `files` are those of its manifest. */
export function packageLinkViolations(pages: readonly SourceFile[], files: readonly string[]): string[] {
  const roots = ['README.md', 'LICENSE', 'package.json', ...files];
  const isInside = (path: string, root: string): boolean => `${path}/`.startsWith(`${root}/`);
  const isPacked = (path: string): boolean =>
    roots.some((root) => isInside(path, root)) && !roots.some((root) => isInside(`!${path}`, root));
  const staysInside = (link: string, { path }: SourceFile): boolean =>
    link.startsWith('#') || isPacked(posix.join(posix.dirname(path), link.split('#')[0]));
  const packed = pages.filter(({ path }) => path.endsWith('.md') && isPacked(path));
  return findInProse(packed, LINK, staysInside, 'is not in the installed package');
}

/** Returns `path#anchor` for each heading, as GitHub derives it. */
function listAnchors({ path, proseLines }: SourceFile): string[] {
  return proseLines
    .flatMap((line) => /^#+ (.*)/.exec(line)?.[1].toLowerCase() ?? [])
    .map((heading) => `${path}#${heading.replace(/[^\w -]/g, '').replaceAll(' ', '-')}`);
}

function findInProse(
  files: readonly SourceFile[],
  pattern: RegExp,
  isValid: (cited: string, file: SourceFile) => boolean,
  problem: string,
): string[] {
  return files.flatMap((file) =>
    file.proseLines.flatMap((line, index) =>
      (line.match(pattern) ?? [])
        .filter((cited) => !isValid(cited, file))
        .map((cited) => `${file.path}:${index + 1}: ${cited} ${problem}`),
    ),
  );
}
