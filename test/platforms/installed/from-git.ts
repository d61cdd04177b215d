/**
 * `npm run verify -- git [npm pnpm yarn]`: each package manager clones the last commit of this repository, builds it
 * and installs it. This takes a few minutes per manager, so CI does not run it.
 */
import * as assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { install, ROOT, readmeExample, run, runWithin, Steps, withFolder } from './kit.ts';

/** An installation compiles the sources and the addon. npm prints nothing meanwhile, so its output cannot show progress. */
const INSTALL_MS_MAX = 15 * 60_000;

const steps = new Steps();
withFolder((folder) => {
  // Yarn runs `git pull` in its clone, which fails unless the origin is on a branch.
  const origin = join(folder, 'origin');
  run(folder, 'git', 'clone', '--quiet', ROOT, origin);
  run(origin, 'git', 'checkout', '--quiet', '-B', 'main');
  const url = `git+${pathToFileURL(origin)}#${run(ROOT, 'git', 'rev-parse', 'HEAD').trim()}`;
  install(join(folder, 'tools'), 'pnpm@10.34.10', 'yarn@1.22.22');
  for (const manager of process.argv.length > 2 ? process.argv.slice(2) : ['npm', 'pnpm', 'yarn']) {
    steps.check(`${manager} installs the command and a library that runs the README's example`, () => {
      const app = join(folder, manager);
      mkdirSync(app);
      writeFileSync(join(app, 'package.json'), '{ "private": true }');
      writeFileSync(join(app, 'pnpm-workspace.yaml'), `onlyBuiltDependencies:\n  - "synod@${url}"\n`);
      writeFileSync(join(app, 'app.mjs'), readmeExample());
      const command = manager === 'npm' ? manager : join(folder, 'tools', 'node_modules', '.bin', manager);
      runWithin(INSTALL_MS_MAX, app, command, 'add', url);
      assert.equal(run(app, process.execPath, 'app.mjs'), 'hello\n');
      assert.match(run(app, join(app, 'node_modules', '.bin', 'synod'), '--help'), /manifests/);
    });
  }
});
steps.finish();
