/** Makes a file or a directory durable, given its path or an open handle. */
import * as nodeFs from 'node:fs';
import { DIRECTORY_FLUSH_FLAGS } from './os.ts';

type SyncCall = 'fsyncSync' | 'fdatasyncSync';
type SyncCalls = Pick<typeof nodeFs, 'openSync' | 'closeSync' | SyncCall>;

/** The file is opened for writing, because Windows cannot sync a read-only handle. */
export function syncFile(path: string, call: SyncCall = 'fsyncSync'): void {
  syncPath(path, 'r+', call, nodeFs);
}

/** Use this instead of `FileHandle.sync`, which throws under Yarn's Plug'n'Play. It does not block the thread. */
export function syncHandle({ fd }: { readonly fd: number }): Promise<void> {
  return new Promise((resolve, reject) => nodeFs.fsync(fd, (error) => (error ? reject(error) : resolve())));
}

export function syncDirectory(directory: string, fs: SyncCalls = nodeFs): void {
  syncPath(directory, DIRECTORY_FLUSH_FLAGS, 'fsyncSync', fs);
}

function syncPath(path: string, flags: string, call: SyncCall, fs: SyncCalls): void {
  const descriptor = fs.openSync(path, flags);
  try {
    fs[call](descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}
