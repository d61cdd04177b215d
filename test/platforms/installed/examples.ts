/**
 * `npm run verify -- examples [24 26]` runs the manual's examples on current releases of Node.js, which take TypeScript
 * and `await using` without a compiler. It also runs the tests of the globals that a machine sees, which differ between
 * releases. An argument is a release, which micromamba installs, or the path of a `node` binary.
 */
import { join, resolve, sep } from 'node:path';
import { installNode, ROOT, run, Steps, withFolder } from './kit.ts';

const RELEASES = ['24', '26'];
const SUITES = {
  'the TypeScript examples, uncompiled': ['integration/examples/examples.test'],
  'the JavaScript examples': ['integration/examples/manual.test'],
  "a machine's globals": ['unit/machine/environment/determinism.test', 'unit/machine/environment/mistakes.test'],
};

function main(releases: readonly string[]): void {
  const steps = new Steps();
  withFolder((folder) => {
    for (const release of releases) {
      const node = release.includes(sep) ? resolve(release) : installNode(join(folder, release), release);
      const version = run(ROOT, node, '--version').trim();
      for (const [name, files] of Object.entries(SUITES))
        steps.check(
          `Node.js ${version}: ${name}`,
          () => void run(ROOT, node, 'dist/test/run.js', '--jobs=1', ...files),
        );
    }
  });
  steps.finish();
}

main(process.argv.length > 2 ? process.argv.slice(2) : RELEASES);
