/** The differences between the operating systems that Node runs on. */
import { constants, readFileSync, renameSync } from 'node:fs';

const isWindows = process.platform === 'win32';

/**
 * The flags for opening a directory in order to fsync it. Windows needs a writable handle, whereas other systems cannot
 * open a directory for writing.
 */
export const DIRECTORY_FLUSH_FLAGS = isWindows ? 'r+' : 'r';

/** Describes how file writes are made durable on an operating system. */
export interface FsyncStrategy {
  /** The open flag that makes writes durable, or 0 if each write must be followed by a flush. */
  openFlag: number;
  /** The name of the mechanism, for display. */
  means: string;
}

/**
 * Returns how writes are made durable on a platform. O_DSYNC is trusted only on Linux: macOS has the flag but leaves
 * data in the drive's cache. Other systems use fdatasync, which libuv implements with F_FULLFSYNC on macOS and with
 * FlushFileBuffers on Windows.
 */
export function fsyncStrategyFor(platform: NodeJS.Platform): FsyncStrategy {
  if (platform === 'linux') return { openFlag: constants.O_DSYNC, means: 'O_DSYNC' };
  const means = { darwin: 'F_FULLFSYNC', win32: 'FlushFileBuffers' }[platform as string] ?? 'fdatasync';
  return { openFlag: 0, means };
}

export const FSYNC_STRATEGY = fsyncStrategyFor(process.platform);

/**
 * Flags for `open` that lock the file exclusively. The operating system releases the lock when the process ends, even
 * by a crash. The value is libuv's UV_FS_O_EXLOCK, which node:fs does not export. A second open fails with EBUSY on
 * Windows and with EAGAIN on macOS. Linux has no such flag.
 */
export const HOLD_FLAGS = holdFlagsOf(process.platform);

export function holdFlagsOf(platform: NodeJS.Platform): number | undefined {
  if (platform === 'win32') return 0x10000000;
  return platform === 'darwin' ? 0x20 | constants.O_NONBLOCK : undefined;
}

const RENAME_ATTEMPTS = 40;
const RENAME_PAUSE_MS = 50;

/**
 * Renames a file over another. On Windows the rename fails while a virus scanner, backup or editor has the target open,
 * so it is retried there.
 */
export function renameOver(from: string, to: string, rename = renameSync, shouldRetry = isWindows): void {
  for (let attempt = 1; ; attempt++) {
    try {
      rename(from, to);
      return;
    } catch (error) {
      const isHeld = ['EPERM', 'EACCES', 'EBUSY'].includes((error as NodeJS.ErrnoException).code ?? '');
      if (!shouldRetry || !isHeld || attempt === RENAME_ATTEMPTS) throw error;
      pause(RENAME_PAUSE_MS);
    }
  }
}

const nobody = new Int32Array(new SharedArrayBuffer(4));

/** Blocks the thread. Use it only for rare waits at startup, when nothing else can proceed. */
export function pause(milliseconds: number): void {
  Atomics.wait(nobody, 0, 0, milliseconds);
}

/**
 * Returns the addon's file name for a system. `maps` is the content of /proc/self/maps. It shows whether Linux uses
 * musl, which needs its own build because it cannot load a glibc build.
 */
export function addonName(platform: string, arch: string, maps: string): string {
  const system = platform === 'linux' && maps.includes('/ld-musl-') ? 'linuxmusl' : platform;
  return `${system}-${arch}.node`;
}

function mappedFiles(): string {
  if (process.platform !== 'linux') return '';
  try {
    return readFileSync('/proc/self/maps', 'latin1');
  } catch {
    return '';
  }
}

/** The addon's file name for this process. */
export const ADDON_NAME = addonName(process.platform, process.arch, mappedFiles());

/**
 * Returns a field of /proc/PID/stat by its number in proc(5), or '' if it is missing. Fields are counted from the last
 * ')', because the command name before it may contain spaces and parentheses.
 */
export function statField(stat: string, field: number): string {
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[field - 3] ?? '';
}
