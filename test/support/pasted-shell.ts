/** Runs the manual's shell blocks exactly as written, in a separate network namespace if the system allows that. */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as assert from 'uvu/assert';

const ROOT = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..');
/** It only ends a script that hangs, in time to show its output before the runner gives up on the suite. */
const RUN_MS = 480_000;
const ISOLATE = ['unshare', '--map-root-user', '--net'];

/** Returns the shell blocks of a section of the operators' pages. */
export function blocksOf(heading: string): string[] {
  const page = ['security', 'operating', 'recovery']
    .map((name) => readFileSync(join(ROOT, `src/docs/${name}.md`), 'utf8'))
    .join('');
  const start = page.indexOf(`\n## ${heading}\n`);
  assert.ok(start >= 0, `the page has a section ${heading}`);
  const section = page.slice(start + 1).split('\n## ', 1)[0] as string;
  return [...section.matchAll(/```sh\n([\s\S]*?)```/g)].map((match) => match[1] as string);
}

/** Runs the script, asserts that it exits with 0, and returns its output. */
export async function paste(script: string): Promise<string> {
  const home = mkdtempSync(join(tmpdir(), 'synod-pasted-'));
  const tools = join(home, 'node_modules', '.bin');
  mkdirSync(tools, { recursive: true });
  const main = join(ROOT, 'dist/src/cli/main.js');
  chmodSync(main, 0o755);
  symlinkSync(main, join(tools, 'synod'));
  try {
    return await run(script, home, tools);
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
}

async function run(script: string, home: string, tools: string): Promise<string> {
  const prefix = isolated();
  const words = [...prefix, 'bash', '-c', prefix.length > 0 ? `ip link set lo up\n${script}` : script];
  const env = { ...process.env, PATH: `${tools}:${process.env['PATH']}` };
  const shell = spawn(words[0] as string, words.slice(1), {
    cwd: home,
    env,
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const timer = setTimeout(() => endGroup(shell), RUN_MS);
  let output = '';
  for (const stream of [shell.stdout, shell.stderr]) {
    stream.setEncoding('utf8');
    stream.on('data', (text: string) => {
      output += text;
    });
  }
  const [code] = (await once(shell, 'close')) as [number | null];
  clearTimeout(timer);
  assert.is(code, 0, output);
  return output;
}

/** A network namespace keeps the example's fixed ports from conflicting with other tests. */
function isolated(): string[] {
  const trial = spawnSync(ISOLATE[0] as string, [...ISOLATE.slice(1), 'ip', 'link', 'set', 'lo', 'up']);
  return trial.status === 0 ? ISOLATE : [];
}

/** Kills the shell and every node that it started. */
function endGroup({ pid }: ChildProcess): void {
  if (pid !== undefined) process.kill(-pid, 'SIGKILL');
}
