/**
 * Loads the addon linked against the fake disk in test/native/double, which can record, fail and delay its system
 * calls. It is compiled on first use, and is undefined if there is no compiler.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import type { NativeBinding } from '../../src/platform/addon/binding.ts';
import type { MediumEvent } from '../support/power-cut.ts';

const ADDON = fileURLToPath(new URL('./double.node', import.meta.url));
const BUILD = fileURLToPath(new URL('../../native/build.js', import.meta.url));

export interface MediumControls {
  /** Clears all faults, marks, held writes and the trace. */
  mediumReset(): void;
  /** Selects the io_uring implementation for logs that are opened later. */
  mediumUring(mode: 'real' | 'refused' | 'fake' | 'old'): void;
  /** Makes the nth call of that name fail, or every one if `nth` is 0. With `errno` -1, it does half of its work. */
  mediumFail(call: string, nth: number, errno: number): void;
  /** How often each call was made since the last reset. */
  mediumCalls(): Record<string, number>;
  /** Performs the nth segment write from now on, but withholds its completion. */
  mediumHold(nth: number): void;
  /** Withholds the completion of every segment write. */
  mediumHoldAll(): void;
  /** Ids of the writes that are held. */
  mediumHeld(): number[];
  /** Completes one held write. Without an id, it completes all and stops holding writes. */
  mediumLetGo(id?: number): void;
  mediumRecord(): void;
  mediumMark(id: number): void;
  mediumTrace(): MediumEvent[];
}

export type DoubleBinding = NativeBinding & MediumControls;

let loaded: DoubleBinding | undefined;

export function loadDouble(): DoubleBinding | undefined {
  if (loaded !== undefined) return loaded;
  spawnSync(process.execPath, [BUILD, '--double'], { encoding: 'utf8' });
  if (!existsSync(ADDON)) return undefined;
  loaded = createRequire(import.meta.url)(ADDON) as DoubleBinding;
  return loaded;
}
