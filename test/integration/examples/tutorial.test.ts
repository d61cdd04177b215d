/**
 * Follows the tutorial and the wallet's second version: it saves each file and pastes each command. A comment after a command is the
 * line that the command must print. Only the long run starts the three nodes.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { paste } from '../../support/pasted-shell.ts';
import { installTarball } from '../../support/tarball.ts';
import { tutorialText } from '../../support/tutorial-wallets.ts';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
/** The first block installs packages. These commands give the same result without a network. */
const install = (unpacked: string): string => `
mv '${unpacked}'/node_modules/* node_modules
ln -s '${ROOT}node_modules/@types' node_modules/@types
ln -s '${process.execPath}' node_modules/.bin/node
echo '{ "type": "module" }' > package.json
set -e`;
const CHECK_TYPES = `'${ROOT}node_modules/.bin/tsc' --noEmit`;

const page = tutorialText();
const [, ...blocks] = [...page.matchAll(/```(\w+)\n(.*?)```/gs)].map(([, language, text]) => ({ language, text }));

const save = (name: string, text: string): string => `cat > ${name} <<'END'\n${text}END`;

function commandsFor({ language, text }: { language: string; text: string }): string {
  if (language === 'json') return save('tsconfig.json', text);
  if (language === 'sh') {
    // A loaded machine starts slowly, a killed process has a status other than 0, and a report matters only on failure.
    return text
      .replaceAll('--retry 30', '--retry 120')
      .replace(/(kill -9.*)/, '$1 || true')
      .replace(/(node --test.*)/, '$1 > report.txt || { cat report.txt; false; }');
  }
  const name = /^(?:\/\/|#) (\S+)/.exec(text)?.[1];
  assert.ok(name, `a block begins with the name of its file:\n${text}`);
  return save(name, text);
}

const test = suite('examples/tutorial');

let unpacked = '';
test.before(() => {
  unpacked = mkdtempSync(join(tmpdir(), 'synod-tutorial-'));
  installTarball(unpacked);
});
test.after(() => rmSync(unpacked, { recursive: true, force: true }));

test('with the tarball, the tutorial prints what its comments show, and its files pass strict type checking', async () => {
  const followed = effort(
    blocks.filter(({ text }) => !text.includes('$node1') && !text.includes('node1=')),
    blocks,
  );
  const steps = followed.map((block) => {
    const isLastWithVersion1 = block.text.startsWith('cp ');
    return (isLastWithVersion1 ? `${CHECK_TYPES}\n` : '') + commandsFor(block);
  });
  const stopAll = `trap 'kill -9 $(jobs -p) 2> /dev/null || true' EXIT`;
  const output = await paste([install(unpacked), stopAll, ...steps, CHECK_TYPES].join('\n'));
  const expected = followed
    .filter(({ language }) => language === 'sh')
    .flatMap(({ text }) => [...text.matchAll(/ # (.*)/g)].map(([, line]) => line));
  assert.ok(expected.length >= 8);
  assert.equal(
    output.split('\n').filter((line) => /^(?:[-\d ]+|\{"error".*)$/.test(line)),
    expected,
    output,
  );
});

test.run();
