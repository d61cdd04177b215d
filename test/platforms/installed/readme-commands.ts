/** Runs the README's and the manual's commands for installing Synod, as written, on each supported major release of npm. */
import * as assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { install, ROOT, readmeExample, run, type Steps } from './kit.ts';

/** An installation from git compiles the sources and the addon. npm prints nothing meanwhile, so its output cannot show progress. */
export const INSTALL_MS_MAX = 15 * 60_000;
export const NPM_RELEASES: readonly string[] = ['11', '12'];
const GIT_PLACEHOLDER = 'git+file:///path/to/synod';

/** Runs shell commands that must all succeed, and returns their output. */
type Shell = (directory: string, commands: string, env?: NodeJS.ProcessEnv) => string;

/** Returns the page's block of shell commands that contains `text`. */
function commandsWith(page: string, text: string): string {
  const blocks = [...readFileSync(join(ROOT, page), 'utf8').matchAll(/```sh\n(.*?)```/gs)].map(
    ([, commands]) => commands as string,
  );
  return blocks.find((commands) => commands.includes(text)) ?? assert.fail(`${page} has no command with ${text}.`);
}

/** Installs the newest npm of a major release into `folder`, and returns a shell in which `npm` is that one. */
function shellWithNpm(folder: string, release: string): Shell {
  install(folder, `npm@${release}`);
  const PATH = [join(folder, 'node_modules', '.bin'), dirname(process.execPath), process.env['PATH']].join(delimiter);
  const shell: Shell = (cwd, commands, env) =>
    execFileSync('sh', ['-ec', commands], {
      cwd,
      env: { ...process.env, ...env, PATH },
      encoding: 'utf8',
      timeout: INSTALL_MS_MAX,
      stdio: 'pipe',
    });
  assert.equal(shell(folder, 'npm --version').split('.')[0], release);
  return shell;
}

/** Creates an empty project, lets `add` install Synod in it, and checks the library and the command. */
export function checkInstallation(project: string, add: () => void): void {
  mkdirSync(project, { recursive: true });
  writeFileSync(join(project, 'package.json'), '{ "private": true }');
  add();
  writeFileSync(join(project, 'example.mjs'), readmeExample());
  assert.equal(run(project, process.execPath, 'example.mjs'), 'hello\n');
  assert.match(run(project, join(project, 'node_modules', '.bin', 'synod'), '--help'), /manifests/);
}

export function installFromGit(folder: string, release: string, url: string): void {
  const shell = shellWithNpm(join(folder, 'npm'), release);
  const project = join(folder, 'project');
  const commands = commandsWith('src/docs/deployment.md', GIT_PLACEHOLDER).replace(GIT_PLACEHOLDER, '"$SYNOD_URL"');
  checkInstallation(project, () => shell(project, commands, { SYNOD_URL: url }));
}

export function useTarballCommands(steps: Steps, folder: string): void {
  for (const release of NPM_RELEASES) {
    steps.check(`npm ${release} packs and installs it with the README's commands`, () => {
      const home = join(folder, `tarball-npm${release}`);
      const shell = shellWithNpm(join(home, 'npm'), release);
      const [inClone = '', ...inProject] = commandsWith('README.md', 'npm pack').split('\n');
      // The tarball goes where the README expects the clone, so that it does not stay in this checkout.
      const clone = join(home, 'synod');
      mkdirSync(clone);
      shell(ROOT, inClone, { npm_config_pack_destination: clone });
      const project = join(home, 'project');
      checkInstallation(project, () => shell(project, inProject.join('\n')));
    });
  }
}
