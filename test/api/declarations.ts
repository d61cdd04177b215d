/**
 * Lists the exports of each entry point with their tiers, and every declaration that they refer to, directly or not.
 * Neither list names a source file, so moving code does not change them.
 */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import jsTokens from 'js-tokens';
import { type DeclarationFile, type Link, parseDeclarationFile, tierOf } from './declaration-file.ts';

/** Where a name is declared. */
interface Origin {
  path: string;
  name: string;
  isTypeOnly: boolean;
}

const INLINE_IMPORT = /import\(['"](\.[^'"]*)['"]\)\.([\w$]+)/g;

export class Declarations {
  readonly #files = new Map<string, DeclarationFile>();
  /** The text of each declaration that was reached, by its file and name. */
  readonly #reached = new Map<string, { name: string; text: string }>();
  readonly #exports: string[] = [];

  /** `entries` maps each import specifier, such as `synod/client`, to its `.d.ts` file. */
  constructor(entries: Readonly<Record<string, string>>) {
    for (const [specifier, path] of Object.entries(entries)) {
      for (const name of [...this.#file(path).exports.keys()].sort()) {
        const origin = this.#exported(path, name);
        if (origin === undefined) throw new Error(`${specifier} exports ${name}, which has no declaration.`);
        const texts = this.#file(origin.path).declarations.get(origin.name) ?? [];
        const isValue = !origin.isTypeOnly && texts.some((text) => !/^(?:\/\*.*\n)?(?:type|interface) /.test(text));
        const alias = origin.name === name ? '' : ` = ${origin.name}`;
        this.#exports.push(`${specifier}: ${isValue ? 'value' : 'type'} ${name}${alias} (${tierOf(texts[0])})`);
        this.#reach(origin);
      }
    }
  }

  exports(): string[] {
    return this.#exports;
  }

  /** Sorted by name. Declarations of different files may share one. */
  texts(): string[] {
    const keyed = [...this.#reached.values()].map(({ name, text }) => `${name}\0${text}\n`);
    return keyed.sort().map((entry) => entry.slice(entry.indexOf('\0') + 1));
  }

  #reach({ path, name }: Origin): void {
    if (this.#reached.has(`${path} ${name}`)) return;
    const entry = { name, text: '' };
    this.#reached.set(`${path} ${name}`, entry);
    const follow = (origin: Origin | undefined, written: string): string => {
      if (origin !== undefined) this.#reach(origin);
      return origin?.name ?? written;
    };
    const source = (this.#file(path).declarations.get(name) ?? []).join('\n');
    const tokens = [...jsTokens(source)];
    entry.text = tokens
      .map(({ type, value }, at) => {
        // Members and parameters may have the name of a declaration.
        const isReference = type === 'IdentifierName' && !/^[:(]$/.test(tokens[at + 1]?.value ?? '');
        return isReference ? follow(this.#local(path, value), value) : value;
      })
      .join('')
      .replace(INLINE_IMPORT, (all, from, inner) => follow(this.#exported(pathOf(path, from), inner), all));
  }

  /** Returns undefined for a global name, or one of another package. */
  #local(path: string, name: string): Origin | undefined {
    const { declarations, imports } = this.#file(path);
    if (declarations.has(name)) return { path, name, isTypeOnly: false };
    const link = imports.get(name);
    return link && this.#linked(path, link);
  }

  #exported(path: string, name: string): Origin | undefined {
    const link = this.#file(path).exports.get(name);
    return link && this.#linked(path, link);
  }

  #linked(path: string, { from, name, isTypeOnly }: Link): Origin | undefined {
    if (from !== undefined && !from.startsWith('.')) return undefined;
    const origin = from === undefined ? this.#local(path, name) : this.#exported(pathOf(path, from), name);
    return origin && { ...origin, isTypeOnly: isTypeOnly || origin.isTypeOnly };
  }

  #file(path: string): DeclarationFile {
    const file = this.#files.get(path) ?? parseDeclarationFile(readFileSync(path, 'utf8'));
    this.#files.set(path, file);
    return file;
  }
}

const pathOf = (importer: string, from: string): string => join(dirname(importer), from.replace(/\.[jt]s$/, '.d.ts'));
