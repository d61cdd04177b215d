/** Imitates the file handles of Yarn's Plug'n'Play, which lack some methods, and observes the calls of `fsync`. */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';

function refuse(): never {
  throw new Error('Method not implemented.');
}

/** `onFsync` runs before each asynchronous `fsync`. If it returns an error, that call fails with it. */
export async function withPnpHandles<T>(onFsync: (file: fs.Stats) => Error | void, run: () => Promise<T>): Promise<T> {
  const [{ fsync }, { open }] = [fs, fs.promises];
  fs.promises.open = async (...args) =>
    Object.assign(await open(...args), { sync: refuse, datasync: refuse, readv: refuse, utimes: refuse });
  Object.assign(fs, {
    fsync(descriptor: number, done: fs.NoParamCallback) {
      const error = onFsync(fs.fstatSync(descriptor));
      if (error) done(error);
      else fsync(descriptor, done);
    },
  });
  syncBuiltinESMExports();
  try {
    return await run();
  } finally {
    fs.promises.open = open;
    fs.fsync = fsync;
    syncBuiltinESMExports();
  }
}
