/** Bundles commander into the command line, with its licence. Loading its files would delay each command by a tenth. */
import { copyFileSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Plugin } from 'esbuild';

export function inlineCommander(joined: string): Plugin {
  return {
    name: 'inline-commander',
    setup(build) {
      build.onResolve({ filter: /^commander$/ }, () => {
        const path = fileURLToPath(import.meta.resolve('commander'));
        mkdirSync(joined, { recursive: true });
        copyFileSync(join(dirname(path), 'LICENSE'), join(joined, 'commander-LICENSE'));
        return { path };
      });
      // An ES module has no `require`.
      build.onResolve({ filter: /^node:/ }, ({ path, kind }) =>
        kind === 'require-call' ? { path, namespace: 'required' } : undefined,
      );
      build.onLoad({ filter: /./, namespace: 'required' }, ({ path }) => ({
        // Commander needs child_process only for subcommands that are separate programs.
        contents: path === 'node:child_process' ? '' : `import builtin from '${path}'; module.exports = builtin;`,
      }));
    },
  };
}
