/**
 * `npm run verify -- git [npm11 npm12 pnpm yarn]`: each package manager clones the last commit of this repository,
 * builds it and installs it. npm runs the manual's commands. This takes a few minutes per manager, so CI does not run it.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { install, ROOT, run, runWithin, Steps, withFolder } from './kit.ts';
import { checkInstallation, INSTALL_MS_MAX, installFromGit, NPM_RELEASES } from './readme-commands.ts';

const OTHER_MANAGERS: Readonly<Record<string, string>> = { pnpm: '12.31.0', yarn: '1.22.22' };
const MANAGERS = [...NPM_RELEASES.map((release) => `npm${release}`), ...Object.keys(OTHER_MANAGERS)];

function addWith(folder: string, manager: string, url: string): void {
  const tools = join(folder, 'tools');
  install(tools, `${manager}@${OTHER_MANAGERS[manager]}`);
  const project = join(folder, 'project');
  checkInstallation(project, () => {
    writeFileSync(join(project, 'pnpm-workspace.yaml'), `allowBuilds:\n  "synod@${url}": true\n`);
    runWithin(INSTALL_MS_MAX, project, join(tools, 'node_modules', '.bin', manager), 'add', url);
  });
}

const managers = process.argv.length > 2 ? process.argv.slice(2) : MANAGERS;
const unknown = managers.find((manager) => !MANAGERS.includes(manager));
if (unknown !== undefined) {
  console.error(`Unknown package manager '${unknown}'. Choose from: ${MANAGERS.join(', ')}.`);
  process.exit(2);
}

const steps = new Steps();
withFolder((folder) => {
  // Yarn runs `git pull` in its clone, which fails unless the origin is on a branch.
  const origin = join(folder, 'origin');
  run(folder, 'git', 'clone', '--quiet', ROOT, origin);
  run(origin, 'git', 'checkout', '--quiet', '-B', 'main');
  const url = `git+${pathToFileURL(origin)}#${run(ROOT, 'git', 'rev-parse', 'HEAD').trim()}`;
  for (const manager of managers) {
    steps.check(`${manager} installs the command and a library that runs the README's example`, () => {
      if (manager in OTHER_MANAGERS) addWith(join(folder, manager), manager, url);
      else installFromGit(join(folder, manager), manager.slice('npm'.length), url);
    });
  }
});
steps.finish();
