/** The packed package under Vite, Next.js, Vitest and Jest, each with the settings that it reads from the manual's tables. */
import * as assert from 'node:assert/strict';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { install, manual, run, type Steps } from './kit.ts';

const TOOLS = ['vite@8.4.6', 'vitest@5.1.2', 'jest@30.5.2', 'next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'];

const GREET = `
import { kv, openCluster } from 'synod';
async function greet() {
  const cluster = await openCluster({ durability: 'memory', shards: 1 });
  await kv(cluster).put('k', 'hello');
  const { value } = await kv(cluster).get('k');
  await cluster.close();
  return value;
}
`;
const TEST = `${GREET}test('greets', async () => expect(await greet()).toBe('hello'), 60_000);\n`;
/** The build runs a static route from the server bundle and stores its response, so no server is needed. */
const ROUTE = `${GREET}export const dynamic = 'force-static';\nexport const GET = async () => new Response(await greet());\n`;

export function useFrameworks(steps: Steps, folder: string, tarball: string): void {
  const app = join(folder, 'frameworks');
  install(app, tarball, ...TOOLS);
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(app, path)), { recursive: true });
    writeFileSync(join(app, path), text);
  };
  steps.check('bundled by Vite it works with the settings of the manual', () => {
    write('vite.config.mjs', rowOf('Vite').config);
    write('server.mjs', `${GREET}console.log(await greet());\n`);
    run(app, 'npx', 'vite', 'build', '--ssr', 'server.mjs');
    assert.equal(run(app, process.execPath, 'dist/server.mjs'), 'hello\n');
  });
  for (const [name, head] of Object.entries({ Vitest: "import { expect, test } from 'vitest';", Jest: '' })) {
    steps.check(`${name} tests it with the settings and the command of the manual`, () => {
      const { config, command } = rowOf(name);
      write(`${name.toLowerCase()}.config.mjs`, config);
      write('greet.test.mjs', head + TEST);
      assert.match(run(app, 'sh', '-c', `${command} 2>&1`), /1 passed/);
    });
  }
  steps.check('a route of Next.js works with the settings of the manual', () => {
    write('next.config.mjs', rowOf('Next.js').config);
    write('app/greet/route.js', ROUTE);
    run(app, 'env', 'NEXT_TELEMETRY_DISABLED=1', 'npx', 'next', 'build');
    assert.equal(readFileSync(join(app, '.next/server/app/greet.body'), 'utf8'), 'hello');
  });
}

function rowOf(tool: string): { config: string; command: string } {
  const row = manual()
    .split('\n')
    .find((line) => line.startsWith(`| ${tool} |`));
  assert.ok(row !== undefined, `the manual has no row for ${tool}`);
  const [, , settings, command] = row.replaceAll('`', '').split('|');
  return { config: `export default {${settings}};\n`, command };
}
