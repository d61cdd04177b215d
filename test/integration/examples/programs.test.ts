/**
 * Runs every program of the manual, page by page, in a project that has Synod and Keyv installed. A program is a `js` or `ts`
 * block with an `import`. It must print what the comments after its `console.log` calls show.
 *
 * - A block whose first comment names a file is saved under that name, and is not run if it exports something.
 * - A block that needs more than that follows the line `<!-- run by PATH -->`, which names its test below `test/`.
 * - The tutorial and the `ts` blocks of `EXCERPT_PAGES` have tests of their own.
 */
import { existsSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { EXCERPT_PAGES } from './manual.ts';
import { makeProject, ROOT, runIn } from './project.ts';

const DOCS = join(ROOT, 'src/docs');
const BLOCK = /(?:<!-- run by (\S+) -->\n+)?```(js|ts)\n(.*?)```/gs;

function programsOf(page: string) {
  return [...readFileSync(join(DOCS, `${page}.md`), 'utf8').matchAll(BLOCK)]
    .map(([, testedBy, language, text]) => ({
      testedBy,
      language,
      text,
      file: /^\/\/ ([\w-]+\.(?:mjs|ts))\b/.exec(text)?.[1],
    }))
    .filter(({ text, file }) => file !== undefined || /^import /m.test(text))
    .filter(({ language }) => language === 'js' || !EXCERPT_PAGES.includes(page));
}

const test = suite('integration/examples/programs');

let home = '';
test.before.each(() => {
  home = makeProject();
  writeFileSync(join(home, 'package.json'), '{ "type": "module" }');
  symlinkSync(join(ROOT, 'node_modules', 'keyv'), join(home, 'node_modules', 'keyv'));
});
test.after.each(() => rmSync(home, { recursive: true, force: true }));

const pages = readdirSync(DOCS).flatMap((name) => /^(.*)\.md$/.exec(name)?.[1] ?? []);
for (const page of pages.filter((name) => name !== 'tutorial')) {
  const programs = programsOf(page);
  if (programs.length === 0) continue;
  test(`the programs of ${page}.md print what their comments show`, () => {
    for (const { testedBy, language, text, file } of programs) {
      if (testedBy !== undefined) {
        assert.ok(
          existsSync(join(ROOT, 'test', testedBy)),
          `${page}.md names the test ${testedBy}, which does not exist`,
        );
        continue;
      }
      const name = file ?? (language === 'ts' ? 'program.ts' : 'program.mjs');
      writeFileSync(join(home, name), text);
      if (file !== undefined && /^export /m.test(text)) continue;
      const { status, stdout, stderr } = runIn(home, name);
      assert.is(status, 0, `${text}${stdout}${stderr}`);
      assert.is(stdout, [...text.matchAll(/console\.log\(.*\/\/ (.*)/g)].map(([, line]) => `${line}\n`).join(''), text);
    }
  });
}

test.run();
