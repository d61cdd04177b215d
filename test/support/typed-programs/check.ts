/**
 * Compiles programs against the installed package. A line marked `// error: TEXT` must give an error with that text, and
 * no other line may give one. Exports test that the compiler can write a program's own declarations.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { installTarball } from '../tarball.ts';
import { CALLS } from './calls.ts';
import { FORMS } from './forms.ts';
import { OWN_CONTEXTS } from './own-contexts.ts';
import { PARTITIONS } from './partitions.ts';
import { SHOP } from './shop.ts';

const TYPES = fileURLToPath(new URL('../../../../node_modules/@types', import.meta.url));
const FLAGS =
  '--strict --declaration --emitDeclarationOnly --skipLibCheck --target esnext --module nodenext --types node';
const PROGRAMS = {
  'shop.mts': SHOP,
  'calls.mts': CALLS,
  'forms.mts': FORMS,
  'contexts.mts': OWN_CONTEXTS,
  'partitions.mts': PARTITIONS,
};

/** `exactly<T>()(value)` compiles only if the value has the type `T`, and not a wider or narrower one or any. */
const EXACTLY = `type Same<A, B> = 0 extends 1 & (A | B) ? (0 extends 1 & A ? (0 extends 1 & B ? true : false) : false) : [A, B] extends [B, A] ? true : false;
export declare function exactly<Expected>(): <Actual>(value: Actual, ...wrong: Same<Actual, Expected> extends true ? [] : [never]) => void;`;

/** The argument is the command that runs `tsc`. */
export function checkTypedPrograms([command, ...words]: readonly string[]): void {
  const cwd = mkdtempSync(join(tmpdir(), 'synod-types-'));
  const compile = (programs: [string, string][]): string => {
    for (const [file, text] of programs) writeFileSync(join(cwd, file), text);
    const all = [...words, ...FLAGS.split(' '), '--typeRoots', TYPES, ...programs.map(([file]) => file)];
    const { status, stdout, stderr } = spawnSync(command, all, { cwd, encoding: 'utf8' });
    return status === 0 ? '' : stdout || stderr || 'The compiler did not run.';
  };
  try {
    installTarball(cwd);
    writeFileSync(join(cwd, 'exactly.mts'), EXACTLY);
    const programs = Object.entries(PROGRAMS);
    const errors = compile(programs.filter(([, text]) => text.includes('// error: '))).split(/^(?=\S)/m);
    const wrong = programs.flatMap(([file, text]) =>
      text.split('\n').flatMap((line, at) => {
        const [, expected] = line.split('// error: ');
        const found = errors.filter((error) => error.startsWith(`${file}(${at + 1},`)).join('');
        const isRight = expected === undefined ? found === '' : found.includes(expected);
        return isRight ? [] : [`${line}\n${found || 'no error'}`];
      }),
    );
    if (wrong.length > 0) throw new Error(wrong.join('\n'));
    // A compiler may check the declarations only if there is no other error.
    const rest = compile(programs.map(([file, text]) => [file, text.replace(/.*\/\/ error: .*/g, '')]));
    if (rest === '') return;
    const quote = (place: string, file: keyof typeof PROGRAMS, line: string): string =>
      `${PROGRAMS[file]?.split('\n')[Number(line) - 1]}\n${place}`;
    throw new Error(rest.replace(/^(\w+\.mts)\((\d+),/gm, quote));
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}
