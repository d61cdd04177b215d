/** Runs one test file in a process, up to its first failure, and follows its progress test by test. */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { childEnvironment } from '../child-settings.ts';
import type { Effort } from '../scopes.ts';

/** What uvu prints after each test. `run-files.ts` and `some-seeds.ts` print the same marks. */
const MARKS = /[•✘] /g;

export interface Outcome {
  end: 'passed' | 'failed' | 'hung';
  /** The number of tests that passed before the end. */
  passed: number;
  /** The longest time that a test took. */
  slowestMs: number;
}

export interface Limits {
  /** The trial passes as soon as this many tests have passed. */
  tests: number;
  /** How long a test may take before `extend` is asked. */
  testMs: number;
  /** Returns how long the test after the first `passed` ones may take in all. */
  extend?: (passed: number) => Promise<number>;
}

export interface Program {
  /** The arguments of `node`. */
  args: readonly string[];
  effort: Effort;
}

/** The process, its descendants and its temporary files are gone afterwards. */
export function trial({ args, effort }: Program, cwd: string, limits: Limits): Promise<Outcome> {
  const scratch = mkdtempSync(join(tmpdir(), 'synod-'));
  const child = spawn(process.execPath, args, {
    cwd,
    env: { ...childEnvironment(effort), TEST_EFFORT: effort, TMPDIR: scratch },
    stdio: ['ignore', 'pipe', 'ignore', 'pipe'],
    detached: true,
  });
  // The events of `run-files.ts` come only once per suite, and are not needed.
  (child.stdio[3] as Readable).resume();
  let end: Outcome['end'] | undefined;
  let passed = 0;
  let slowestMs = 0;
  let begunAt = performance.now();
  let watchdog: NodeJS.Timeout | undefined;
  const kill = (): void => {
    try {
      process.kill(-(child.pid as number), 'SIGKILL');
    } catch {
      // The whole process group has exited.
    }
  };
  const stop = (why: Outcome['end']): void => {
    end ??= why;
    kill();
  };
  const watch = (): void => {
    const watched = passed;
    clearTimeout(watchdog);
    watchdog = setTimeout(async () => {
      const allowedMs = (await limits.extend?.(watched)) ?? 0;
      if (watched !== passed || end !== undefined) return;
      watchdog = setTimeout(stop, Math.max(0, begunAt + allowedMs - performance.now()), 'hung');
    }, limits.testMs);
  };
  const endTest = (): void => {
    slowestMs = Math.max(slowestMs, performance.now() - begunAt);
    begunAt = performance.now();
  };
  watch();
  child.stdout?.setEncoding('utf8').on('data', (text: string) => {
    for (const [mark] of text.matchAll(MARKS)) {
      if (end !== undefined) return;
      endTest();
      if (mark !== '• ') stop('failed');
      else if (++passed === limits.tests) stop('passed');
      else watch();
    }
  });
  process.on('exit', kill);
  child.once('exit', kill);
  return new Promise((settle) => {
    child.once('close', (code) => {
      if (end === undefined) endTest();
      end ??= code === 0 ? 'passed' : 'failed';
      clearTimeout(watchdog);
      process.off('exit', kill);
      rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
      settle({ end, passed, slowestMs });
    });
  });
}
