/**
 * An esbuild plugin that inlines numeric constants. V8 folds neither imported bindings nor the `var` that esbuild makes
 * of a `const`, so every use of a layout offset would cost a load and a check.
 *
 *   import { SIZE_WORD } from './descriptor.js'; … words[at + SIZE_WORD]      ─▶      words[at + 3]
 *
 * A constant is inlined only if its value follows from literals, operators and other such constants, so nothing depends
 * on the build machine. The plugin removes its binding from the module, and esbuild, which understands scopes and
 * strings, replaces the unbound uses.
 */
import { readFileSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { runInNewContext } from 'node:vm';
import { type Plugin, transform } from 'esbuild';

/** Both patterns match what tsc emits: top-level statements on one line. */
const IMPORT = /^import \{([^}]*)\} from ['"](\.[^'"]*)['"];$/gm;
const DECLARATION = /^(export )?const ([A-Z][A-Z\d_]*) = ([\w\s.+\-*/%<>|&~()]+);$/gm;
const NAME = /\b[A-Za-z_]\w*/g;

interface Unbound {
  /** The module's source without the bindings of its constants. It still exports them. */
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
