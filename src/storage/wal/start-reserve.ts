/**
 * Keeps the disk space that the next start of a WAL needs for its first segment, so that a full disk cannot prevent it.
 *
 *   after a start: keep ──▶ reserve.tmp ── the next start: release ──▶ fill.tmp ── device ──▶ segment
 *
 * The file is renamed instead of deleted, because another WAL or process could take the freed space. The space for the
 * next reserve comes from trimming the previous segment.
 */
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dataFileMode } from '../../platform/private-files.ts';
import { FIRST_STEP_BYTES } from './segment-opener.ts';
import { FILL_NAME } from './segment-pool.ts';

const ZEROS = new Uint8Array(FIRST_STEP_BYTES);

export class StartReserve {
  readonly #path: string;
  readonly #fillPath: string;

  constructor(directory: string) {
    this.#path = join(directory, 'reserve.tmp');
    this.#fillPath = join(directory, FILL_NAME);
  }

  /** Gives the reserve, if there is one, to the device, which must not have begun to prepare a segment. */
  release(): void {
    try {
      renameSync(this.#path, this.#fillPath);
    } catch {
      // reason: the device then allocates new space, and reports a fault of the disk itself.
    }
  }

  /** Creates the reserve if the disk has space for it. */
  keep(): void {
    try {
      writeFileSync(this.#path, ZEROS, { mode: dataFileMode(this.#path) });
    } catch {
      // reason: the WAL works without a reserve, and the next start tries again.
      rmSync(this.#path, { force: true });
    }
  }
}
