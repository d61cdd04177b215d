/**
 * Carries the standard output of a thread that seldom returns to Node's event loop. Node.js waits there for the
 * acknowledgement of each write, so it would fall behind and keep the waiting lines in memory.
 */
import { isMainThread } from 'node:worker_threads';

const STREAMS = ['stdout', 'stderr'] as const;

export interface ThreadOutput {
  kind: 'output';
  stream: (typeof STREAMS)[number];
  chunk: string | Uint8Array;
}

/** Posts this thread's output instead of writing it. Returns a function that undoes this. */
export function postOutput(post: (output: ThreadOutput) => void): () => void {
  if (isMainThread) return () => {};
  const originals = STREAMS.map((stream) => [process[stream], process[stream].write] as const);
  for (const stream of STREAMS) {
    process[stream].write = (given: string | Uint8Array, encoding?: unknown, callback?: unknown): boolean => {
      const isText = typeof given === 'string' && typeof encoding !== 'string';
      // The copy also rejects invalid arguments here, so that they cannot fail the receiving thread.
      const chunk = isText ? given : new Uint8Array(Buffer.from(given as string, encoding as BufferEncoding));
      post({ kind: 'output', stream, chunk });
      const done = callback ?? encoding;
      if (typeof done === 'function') done(null);
      return true;
    };
  }
  return () => {
    for (const [stream, write] of originals) stream.write = write;
  };
}

const ignore = (): void => {};

/** Writes another thread's output. A closed stream does not end the process. */
export function writeOutput({ stream, chunk }: ThreadOutput): void {
  const target = process[stream];
  target.write(chunk, (error) => {
    if (error && !target.listeners('error').includes(ignore)) target.once('error', ignore);
  });
}
