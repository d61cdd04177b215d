/**
 * `npm run verify -- upgrade --from PATH` runs a rolling upgrade under load, from an earlier commit that is built in
 * PATH. It exits with 1 if an acknowledged write is missing.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { upgradeUnderLoad } from './rolling-upgrade.ts';

const { values } = parseArgs({ options: { from: { type: 'string', default: '../synod-before' } } });
const directory = mkdtempSync(join(tmpdir(), 'synod-upgrade-'));
const { acknowledged, silentMs, lost, said } = await upgradeUnderLoad({
  earlier: resolve(values.from, 'dist/src/cli/main.js'),
  directory,
  onStep: (text) => console.log(text),
});
for (const text of said) console.log(text);
console.log(
  `${acknowledged} commands acknowledged, ${lost.length} lost; nobody was answered for ${silentMs} ms at most`,
);
for (const text of lost.slice(0, 10)) console.log(`lost: ${text}`);
rmSync(directory, { recursive: true });
process.exitCode = lost.length === 0 ? 0 : 1;
