/** Bundles commander into the command line, with its licence. Loading its files would delay each command by a tenth. */
import { copyFileSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Plugin } from 'esbuild';

const ENTRY = fileURLToPath(import.meta.resolve('commander'));

export function inlineCommander(joined: string): Plugin {
  return {
    name: 'inline-commander',
    setup(build) {
      build.onResolve({ filter: /^commander$/ }, () => {
        mkdirSync(joined, { recursive: true });
        copyFileSync(join(dirname(ENTRY), 'LICENSE'), join(joined, 'commander-LICENSE'));
        return { path: ENTRY };
      });
      // Commander needs child_process only for subcommands that are separate programs.
      build.onResolve({ filter: /^node:child_process$/ }, ({ path, importer }) =>
        importer.startsWith(dirname(ENTRY)) ? { path, namespace: 'unused' } : undefined,
      );
      build.onLoad({ filter: /./, namespace: 'unused' }, () => ({ contents: 'export default {};' }));
    },
  };
}
