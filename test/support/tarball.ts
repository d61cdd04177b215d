/** Installs the built package as npm would publish it, without a network. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, renameSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../../', import.meta.url));

/** Writes the tarball into `folder`, and returns its path. npm 12 changed the output of `--json`, so this does not read it. */
export function pack(folder: string): string {
  execFileSync('npm', ['pack', '--ignore-scripts', '--pack-destination', folder], { cwd: ROOT, stdio: 'pipe' });
  const { name, version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
  return join(folder, `${name}-${version}.tgz`);
}

/** Unpacks the tarball into `home/node_modules`, beside only its dependencies. Returns the package's folder. */
export function installTarball(home: string): string {
  execFileSync('tar', ['-xzf', pack(home), '-C', home]);
  const installed = join(home, 'node_modules/synod');
  mkdirSync(join(home, 'node_modules'));
  renameSync(join(home, 'package'), installed);
  const { dependencies } = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8'));
  for (const name of Object.keys(dependencies)) {
    const link = join(home, 'node_modules', name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules', name), link);
  }
  return installed;
}
