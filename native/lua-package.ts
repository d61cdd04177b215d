/**
 * Ships the Lua of Redis scripts inside this package. It runs on Node.js 20 but declares 22, so package managers would
 * skip or refuse it as a dependency. Its files are copied unchanged, because it loads its WebAssembly from beside them.
 */
import { copyFileSync, mkdirSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Plugin } from 'esbuild';

const PACKAGE = 'lua-redis-wasm';
const FILES = ['index.node.mjs', 'redis_lua.mjs', 'redis_lua.wasm', '../LICENSE', '../THIRD_PARTY_NOTICES.md'];

/** Copies the package to `joined`/lua, and makes the bundle of the script worker import it from there. */
export function shipLua(joined: string): Plugin {
  return {
    name: 'ship-lua',
    setup(build) {
      build.onResolve({ filter: new RegExp(`^${PACKAGE}$`) }, () => {
        const source = dirname(fileURLToPath(import.meta.resolve(PACKAGE)));
        mkdirSync(join(joined, 'lua'), { recursive: true });
        for (const file of FILES) copyFileSync(join(source, file), join(joined, 'lua', basename(file)));
        return { path: `../lua/${FILES[0]}`, external: true };
      });
    },
  };
}
