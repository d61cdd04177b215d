/**
 * Checks the sources against the architecture rules: dependencies, purity of the core, allocation on hot paths, and the
 * trail from each invariant and contract to its tests. `rules.test.ts` shows that each rule can fail.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { contractViolations } from './contracts.ts';
import { dependencyViolations, importCycles, outboxViolations } from './dependencies.ts';
import {
  ambiguousRuleViolations,
  citationViolations,
  linkViolations,
  packageLinkViolations,
  pathViolations,
  ruleNumberViolations,
} from './references.ts';
import * as rules from './rules.ts';
import { listFiles, loadTree, parse, type SourceFile } from './source-file.ts';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const PROTOCOL = join(ROOT, 'src/paxos/PROTOCOL.md');
const LAYOUT_GENERATOR = join(ROOT, 'dist/native/generate-layout.js');

const TOP_LEVEL = ['package.json', 'tsconfig.json', 'src', 'workers', 'native', 'bench', 'test', 'README.md'];
const TOP_LEVEL_ALSO = ['package-lock.json', 'CHANGELOG.md', 'LICENSE'];

const sources = loadTree(ROOT, ['src', 'workers'], ['.ts']).filter(({ path }) => !path.startsWith('src/docs/'));
const tests = loadTree(ROOT, ['test'], ['.ts']);
const programs = [...sources, ...tests, ...loadTree(ROOT, ['native', 'bench', '.build'], ['.ts'])];
const folders = TOP_LEVEL.filter((name) => !name.includes('.'));
const paths = folders.flatMap((folder) => listFiles(ROOT, folder));
const texts = loadTree(ROOT, folders, ['.ts', '.md', '.cc', '.h', '.json', '.txt']);

const documented = [
  ...texts.filter(({ path }) => /\.(?:ts|md|cc|h)$/.test(path)),
  parse('README.md', readFileSync(join(ROOT, 'README.md'), 'utf8')),
];
const changelog = parse('CHANGELOG.md', readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8'));

const test = suite('architecture');

function holds(files: readonly SourceFile[], rule: (file: SourceFile) => string[]): void {
  none(files.flatMap(rule));
}

function none(violations: readonly string[]): void {
  if (violations.length === 0) return;
  const error = new Error(`${violations.length} to fix:\n    ${violations.join('\n    ')}`);
  error.stack = ''; // The stack would only point at this helper.
  throw error;
}

/** The source folders whose functions have numbered `requires` and `ensures` contracts. */
const CONTRACT_AREAS = ['src/paxos/', 'src/replica/', 'src/coordinator/calls/'];

/** Returns the top-level names that Git tracks. Untracked files, such as a CPU profile, are ignored. */
function trackedNames(): string[] {
  const { stdout } = spawnSync('git', ['ls-files'], { cwd: ROOT, encoding: 'utf8' });
  const names = (stdout ?? '').split('\n').map((path) => path.split('/', 1)[0]);
  return [...new Set(names)].filter((name) => name !== '' && !name.startsWith('.'));
}

const inFolder = (prefix: string) => sources.filter((file) => file.path.startsWith(prefix));

test('the tree was found', () => {
  assert.ok(sources.length > 10 && tests.length > 10, `${sources.length} sources, ${tests.length} tests in ${ROOT}`);
});

test('every file imports only what its area may', () => holds(sources, dependencyViolations));
test('only the group driver reads the Outbox', () => holds(sources, outboxViolations));
test('no import cycles', () =>
  none(importCycles([...sources, ...programs.filter(({ path }) => path.startsWith('bench/'))])));
test('no two folders import each other, even indirectly', () => {
  const folderOf = (path: string): string => path.split('/', 2).join('/');
  const graph = Array.from(
    Map.groupBy(sources, ({ path }) => folderOf(path)),
    ([path, files]) => ({
      path,
      imports: files
        .flatMap(({ imports }) => imports.map((one) => ({ ...one, target: folderOf(one.target) })))
        .filter(({ target }) => target !== path),
    }),
  );
  none(importCycles(graph));
});
test('the core is pure', () => holds(inFolder('src/paxos/'), rules.coreViolations));
test('hot files use no syntax that allocates', () => holds(programs, rules.hotViolations));
test('messages of assertions are constant', () => holds(sources, rules.assertMessageViolations));
test('sources have no index casts or retired nouns, rings do not "commit", and the core is sealed', () =>
  holds(sources, rules.sourceViolations));
test('tests do not sleep', () => holds(tests, rules.testViolations));
test('no file has an unfinished-work marker, a private path or an unexplained suppression', () =>
  holds(texts, rules.textViolations));

test('every cited rule number is defined', () => none(ruleNumberViolations(documented)));
test('no rule number is defined in two files', () =>
  none(ambiguousRuleViolations(documented.filter(({ path }) => !path.startsWith('test/')))));
test('every cited source path exists', () => none(pathViolations(documented, paths)));
test('every Markdown link leads to a file and a heading', () => none(linkViolations(ROOT, [...documented, changelog])));
test('every page and heading that a message cites is in the manual', () => none(citationViolations(sources, texts)));

test('no link leaves the installed package', () => {
  const { files } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  none(packageLinkViolations([...documented, changelog], files));
});

test('every file opens with its header', () => {
  holds(
    programs.filter(({ path }) => !path.endsWith('.test.ts')),
    rules.headerViolations,
  );
});

test('the top level stays as prescribed', () => {
  const allowed = [...TOP_LEVEL, ...TOP_LEVEL_ALSO];
  none(
    trackedNames()
      .filter((name) => !allowed.includes(name))
      .map((name) => `${name}: move it into a folder`),
  );
});

if (existsSync(PROTOCOL)) {
  test('every invariant of PROTOCOL.md is in code and in a test', () => {
    const invariants = new Set(readFileSync(PROTOCOL, 'utf8').match(/\bI\d+\b/g));
    assert.ok(invariants.size > 0);
    none([...invariants].flatMap((name) => invariantViolations(name)));
  });
}

test('every contract of the core and the runtime is named by its tests', () => {
  none(contractViolations(CONTRACT_AREAS.flatMap(inFolder), tests));
});

function invariantViolations(name: string): string[] {
  const pattern = new RegExp(`\\b${name}\\b`);
  const violations = inFolder('src/paxos/').some(({ text }) => pattern.test(text)) ? [] : [`${name}: in no source`];
  return tests.some(({ text }) => pattern.test(text)) ? violations : [...violations, `${name}: in no test`];
}

if (existsSync(join(ROOT, 'native/generate-layout.ts'))) {
  test('the generated C++ layout is up to date', () => {
    const run = spawnSync(process.execPath, [LAYOUT_GENERATOR, '--check'], { encoding: 'utf8' });
    assert.is(run.status, 0, `run node ${LAYOUT_GENERATOR}\n${run.stdout}${run.stderr}`);
  });
}

test.run();
