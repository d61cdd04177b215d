/** Makes a full disk fail the write that it cuts short. Node.js ignores a short write if the standard output is a file. */
import { fstatSync, writeFileSync } from 'node:fs';

export function requireWholeWrites(stream: NodeJS.WriteStream & { fd?: number }): void {
  const { fd } = stream;
  // The output of a thread has no descriptor.
  if (fd === undefined || !fstatSync(fd).isFile()) return;
  stream._write = (chunk: Uint8Array, _encoding, done): void => {
    try {
      // This goes on after a short write, and so gets the error.
      writeFileSync(fd, chunk);
    } catch (error) {
      done(error as Error);
      return;
    }
    done();
  };
}
