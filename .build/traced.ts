/**
 * Lists the files that Synod loads by computed paths, in a form that file tracers follow. A standalone build of Next.js,
 * for example, copies only the files that @vercel/nft finds in the source, and would lack the threads and the addon.
 */
import { COMMAND, ENTRIES, MACHINES } from './entries.ts';

/** The generated module, below dist/joined. Nothing ever runs it. */
export const TRACED = 'traced.js';

/** The module that src/api/temporal-classes.ts loads on demand. */
const POLYFILL = 'temporal-polyfill/full';

/**
 * `packages` are the dependencies. Each gets a static import, because older tracers do not follow `createRequire`. The
 * `require` of piscina leads the others to the file that Synod loads.
 */
export function tracedSource(packages: readonly string[]): string {
  const modules = [...ENTRIES.filter((entry) => entry.startsWith('workers/')), ...MACHINES];
  return `// Names the files that Synod loads at run time, for tools that trace a program's files. It is never run.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import '${POLYFILL}';
${packages.map((name) => `import '${name}';`).join('\n')}
${modules.map((module) => `import './${module}.js';`).join('\n')}

const require = createRequire(import.meta.url);
const here = dirname(fileURLToPath(import.meta.url));
require('piscina');
${[
  ['native/build', '.node'],
  ['prebuilds', '.node'],
  ['dist/joined/lua', ''],
  ['src/server/dashboard', ''],
  ['dist/src/server/dashboard', '.js'],
]
  .map(([folder, extension]) => `readFileSync(join(here, '../../${folder}', \`\${process.argv[2]}${extension}\`));`)
  .join('\n')}
`;
}

/** Returns the lines with which an entry's stub leads a tracer to the generated module. `joined` is a relative path. */
export function tracedReference(entry: string, joined: string): string {
  if (entry === 'src/client/index')
    return `// Never called: it shows file tracers the polyfill.\n(() => import('${POLYFILL}'));\n`;
  if (!['src/index', 'src/testing/index', COMMAND].includes(entry)) return '';
  return `// Never called: it shows file tracers the threads and the addon.\n(() => import('${joined}/${TRACED}'));\n`;
}
