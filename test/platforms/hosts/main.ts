/**
 * `npm run verify -- hosts [DIRECTORY]`: runs the README's example and tests of machines, from the packed tarball, under the tools that host
 * a Node.js program. They are installed from this folder's package.json into a scratch project. Pass a directory to
 * keep that project between runs.
 */
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkTypedPrograms } from '../../support/typed-programs/check.ts';
import { pack, ROOT, readmeExample, run, Steps, webpackSettings, withFolder } from '../installed/kit.ts';
import { checkBundles, checkPnpm, writeLibrary } from './promises.ts';
import { runsOf, writeTypeScript } from './typescript.ts';

const EXAMPLE = readmeExample();

function prepare(project: string): void {
  cpSync(join(ROOT, 'test/platforms/hosts'), project, { recursive: true });
  if (!existsSync(join(project, 'node_modules'))) run(project, 'npm', 'ci', '--ignore-scripts', '--no-audit');
  const synod = join(project, 'node_modules/synod');
  rmSync(synod, { recursive: true, force: true });
  mkdirSync(synod);
  run(synod, 'tar', '-xzf', pack(project), '--strip-components=1');
  const { dependencies } = JSON.parse(readFileSync(join(synod, 'package.json'), 'utf8'));
  for (const name of Object.keys(dependencies))
    cpSync(join(ROOT, 'node_modules', name), join(synod, 'node_modules', name), { recursive: true });
  writeTypeScript(project);
  writeLibrary(join(project, 'node_modules/batch-log'));
  writeFileSync(join(project, 'example.mjs'), EXAMPLE);
  writeFileSync(join(project, 'webpack-settings.mjs'), `export default { ${webpackSettings()} };\n`);
}

function checkHosts(project: string): void {
  const steps = new Steps();
  const node = (...args: string[]): string => {
    rmSync(join(project, 'data'), { recursive: true, force: true });
    return run(project, process.execPath, ...args);
  };
  prepare(project);
  steps.check('nodemon restarts the example only for an edit', () => node('watch.mjs', 'nodemon'));
  steps.check('node --watch restarts the example only for an edit', () => node('watch.mjs', 'node'));
  steps.check("the example and a test cluster work under Jest's fake timers, and a machine is passed as a value", () =>
    node('--experimental-vm-modules', 'node_modules/jest/bin/jest.js', '--runInBand'),
  );
  steps.check("the example and a test cluster work under Vitest's fake timers", () =>
    node('node_modules/vitest/vitest.mjs', 'run', 'timers.vitest'),
  );
  steps.check('a machine is passed as a value under Vitest', () =>
    node('node_modules/vitest/vitest.mjs', 'run', 'machine-value.vitest'),
  );
  const vitest = (...args: string[]): string =>
    node('node_modules/vitest/vitest.mjs', 'run', '--testTimeout=120000', ...args);
  for (const pool of ['forks', 'threads'])
    steps.check(`coverage and a mock reach a machine in TypeScript under Vitest, with ${pool}`, () => {
      vitest('shop/', `--pool=${pool}`, '--coverage', '--coverage.reporter=json', '--coverage.include=shop/shop.ts');
      assert.ok(runsOf(project, "state.put('order'") > 0);
      assert.equal(runsOf(project, "return 'never'"), 0);
    });
  steps.check("the tutorial's tests pass as TypeScript under Vitest", () => {
    vitest('tutorial/', '--reporter=json', '--outputFile=tutorial.json');
    assert.match(readFileSync(join(project, 'tutorial.json'), 'utf8'), /"numPassedTests":3,/);
  });
  steps.check('a mock reaches a machine in TypeScript under Jest', () =>
    node(
      '--experimental-vm-modules',
      'node_modules/jest/bin/jest.js',
      '-c',
      'shop/jest.config.json',
      '--testTimeout=120000',
    ),
  );
  steps.check('a machine in TypeScript runs under node --test with tsx', () =>
    assert.match(node('--import', 'tsx', '--test', '--test-reporter=tap', 'shop/shop.node.ts'), /^# pass 4$/m),
  );
  steps.check("under tsx, only the machine's own promises fail a command on a worker", () =>
    node('--import', 'tsx', 'shop/wallet.node.ts'),
  );
  steps.check("with the manual's bundling, only the machine's own promises fail a command", () =>
    checkBundles(project),
  );
  steps.check('the same holds in a workspace that pnpm has installed', () => checkPnpm(project));
  steps.check('the types of an application work under TypeScript 5', () =>
    checkTypedPrograms(['npm', 'exec', '--yes', '--package=typescript@5.8.3', '--', 'tsc']),
  );
  for (const library of ['zone.js', 'bluebird', 'sinon', 'sinon-without-ticks'])
    for (const when of ['before', 'after'])
      steps.check(`every kind of call works with ${library}, installed ${when} the import`, () =>
        assert.equal(node('globals.mjs', library, when), 'done\n'),
      );
  steps.check("webpack leaves out every entry point with the manual's settings", () => {
    node('webpack.mjs');
    assert.equal(node('out/example.cjs'), 'hello\n');
    assert.equal(node('out/locked.cjs'), 'done\n');
  });
  steps.check('a traced build has the threads, the addon and the dashboard', () =>
    assert.equal(node('trace.mjs'), 'hello\n'),
  );
  steps.finish();
}

const [kept] = process.argv.slice(2);
if (kept === undefined) withFolder(checkHosts);
else checkHosts(kept);
