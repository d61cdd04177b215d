/**
 * Probes a file system's capabilities in a private folder, because tests that shared one would delete each other's
 * probe file.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { NativeBinding } from '../../src/platform/addon/binding.ts';

export function probeTemporary(binding: Pick<NativeBinding, 'probePath'>): ReturnType<NativeBinding['probePath']> {
  const directory = mkdtempSync(join(tmpdir(), 'synod-probe-'));
  try {
    return binding.probePath(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}
