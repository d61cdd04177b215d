/** Says what to do about a machine's module that the program could import, but a worker thread cannot. */
import { basename } from 'node:path';
import { findImportCycle } from '../environment/pinned-code.ts';

const TYPESCRIPT_FILE = /\.[cm]?tsx?(?=$|[?#])/;
const LOADER_CODE = /FILE_EXTENSION|NOT_FOUND|DIR_IMPORT|TYPESCRIPT|TYPE_STRIPPING/;

/** Returns undefined unless `cause` may be due to TypeScript. */
export function typeScriptRemedy(
  url: string,
  cause: unknown,
  stripsTypes = Boolean(process.features.typescript),
): string | undefined {
  const { code = '', name, message = '' } = Object(cause) as Partial<NodeJS.ErrnoException>;
  const isTypeScript = TYPESCRIPT_FILE.test(url) || /FILE_EXTENSION.*"\.[cm]?tsx?"|TYPESCRIPT/.test(code + message);
  if (!isTypeScript || !(name === 'SyntaxError' || LOADER_CODE.test(code))) return undefined;
  const file = decodeURIComponent(basename(url.replace(/[?#].*/, '')));
  const compile =
    'compile the machine and pass the path of the result: ' +
    `npx esbuild ${file} --bundle --packages=external --format=esm --outfile=machine.mjs`;
  if (!stripsTypes)
    return `Worker threads cannot load TypeScript while type stripping is off. Run Node.js without --no-strip-types, or ${compile}`;
  if (/TYPE_STRIPPING/.test(code)) return `Node.js does not load TypeScript from node_modules, so ${compile}`;
  const rule = /NOT_FOUND|DIR_IMPORT/.test(code)
    ? 'each relative import must name its .ts file'
    : 'they cannot run enums, namespaces, parameter properties, or imports of types without `type`';
  return `Worker threads only strip the types, so ${rule}. Change that, run the program under tsx, or ${compile}`;
}

/** Returns undefined unless `cause` may be due to an import cycle, which the program has entered at another file. */
export function cycleRemedy(url: string, cause: unknown): string | undefined {
  const { name } = Object(cause) as Partial<Error>;
  const importer = name === 'ReferenceError' || name === 'TypeError' ? findImportCycle(url) : undefined;
  if (importer === undefined) return undefined;
  return (
    `The machine is in an import cycle with ${importer}, and worker threads enter that cycle at the machine. ` +
    'Let it import what it needs from the files that define it, and not through an index file.'
  );
}
