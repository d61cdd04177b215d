/**
 * Ships the Lua of Redis scripts inside this package. As a dependency, it would take twice the space and lack some
 * licence notices. Its files are copied unchanged, because its code loads the WebAssembly from beside itself.
 */
import { appendFileSync, copyFileSync, mkdirSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Plugin } from 'esbuild';

const PACKAGE = 'lua-redis-wasm';
const FILES = ['index.node.mjs', 'redis_lua.mjs', 'redis_lua.wasm', '../LICENSE', '../THIRD_PARTY_NOTICES.md'];

/** What the WebAssembly build contains, although the package's notices omit it. All three have the MIT licence. */
const OMITTED_NOTICES = {
  'Lua 5.1': 'Copyright (C) 1994-2012 Lua.org, PUC-Rio.',
  'The Emscripten runtime': 'Copyright (c) 2010-2014 Emscripten authors.',
  'musl, the C library of Emscripten': 'Copyright (C) 2005-2020 Rich Felker, et al.',
};

/** Completes the notices in `directory`. The terms are taken from the package's own MIT licence. */
function addNotices(directory: string): void {
  const terms = /^Permission is hereby granted.*/ms.exec(readFileSync(join(directory, 'LICENSE'), 'utf8'))?.[0].trim();
  if (terms === undefined) throw new Error(`${PACKAGE} no longer has the MIT licence. Review its notices.`);
  const notices = Object.entries(OMITTED_NOTICES).map(
    ([name, copyright]) => `\n## ${name}\n- License: MIT\n\n\`\`\`\n${copyright}\n\n${terms}\n\`\`\`\n`,
  );
  appendFileSync(join(directory, 'THIRD_PARTY_NOTICES.md'), notices.join(''));
}

/** Copies the package to `joined`/lua, and makes the bundle of the script worker import it from there. */
export function shipLua(joined: string): Plugin {
  return {
    name: 'ship-lua',
    setup(build) {
      build.onResolve({ filter: new RegExp(`^${PACKAGE}$`) }, () => {
        const source = dirname(fileURLToPath(import.meta.resolve(PACKAGE)));
        mkdirSync(join(joined, 'lua'), { recursive: true });
        for (const file of FILES) copyFileSync(join(source, file), join(joined, 'lua', basename(file)));
        addNotices(join(joined, 'lua'));
        return { path: `../lua/${FILES[0]}`, external: true };
      });
    },
  };
}
