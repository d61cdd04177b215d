/**
 * An esbuild plugin that inlines numeric constants. V8 does not constant-fold imported bindings, nor the `var` into
 * which esbuild turns a `const`. Without inlining, every use of a layout offset would cost a load and a check.
 *
 *   import { SIZE_WORD } from './descriptor.js'; … words[at + SIZE_WORD]      ─▶      words[at + 3]
 *
 * A constant is inlined only if its value follows from literals, operators and other such constants, so nothing depends
 * on the build machine. The plugin removes the constant's declaration or import from the module. Then esbuild, which
 * understands scopes and strings, replaces each use of the name with the value.
 */
import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { runInNewContext } from 'node:vm';
import { type Plugin, transform } from 'esbuild';

/** IMPORT and DECLARATION match statements in the form that tsc emits: at the top level, and on one line. */
const IMPORT = /^import \{([^}]*)\} from ['"](\.[^'"]*)['"];$/gm;
const DECLARATION = /^(export )?const ([A-Z][A-Z\d_]*) = ([\w\s.+\-*/%<>|&~()]+);$/gm;
const NAME = /\b[A-Za-z_]\w*/g;

interface Unbound {
  /**
   * The module's source without the declarations and imports of inlined constants. The module still exports the
   * constants that it exported before.
   */
  text: string;
  values: Map<string, number>;
}

export function inlineConstants(): Plugin {
  const known = new Map<string, Unbound>();
  const load = (path: string): Unbound => {
    const module = known.get(path) ?? unbind(path, load);
    known.set(path, module);
    return module;
  };
  return {
    name: 'inline-constants',
    setup: (build) =>
      build.onLoad({ filter: /\.js$/ }, async ({ path }) => {
        const { text, values } = load(path);
        const define = Object.fromEntries([...values].map(([name, value]) => [name, String(value)]));
        return { contents: (await transform(text, { define, sourcefile: path })).code };
      }),
  };
}

function unbind(path: string, load: (path: string) => Unbound): Unbound {
  const values = new Map<string, number>();
  const text = readFileSync(path, 'utf8')
    .replace(IMPORT, (_line, list: string, from: string) => {
      const names = list.split(',').map((name) => name.trim());
      for (const [name, value] of load(resolve(dirname(path), from)).values)
        if (names.includes(name)) values.set(name, value);
      return `import { ${names.filter((name) => !values.has(name)).join(', ')} } from '${from}';`;
    })
    .replace(DECLARATION, (line, exported: string | undefined, name: string, expression: string) => {
      const value = evaluate(expression, values);
      if (value === undefined) return line;
      values.set(name, value);
      return exported === undefined ? '' : `const $${name} = ${value}; export { $${name} as ${name} };`;
    });
  return { text, values };
}

function evaluate(expression: string, values: ReadonlyMap<string, number>): number | undefined {
  if (expression.match(NAME)?.some((name) => !values.has(name))) return undefined;
  const value: unknown = /^\d+$/.test(expression)
    ? Number(expression)
    : runInNewContext(expression, Object.fromEntries(values));
  return typeof value === 'number' && Number.isFinite(value) ? value : undefined;
}
