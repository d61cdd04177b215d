/** A thread that runs one `synod` command after another, each with its own arguments, environment and streams. */
import { Console } from 'node:console';
import { readFileSync } from 'node:fs';
import { Readable, Writable } from 'node:stream';
import { parentPort, workerData } from 'node:worker_threads';

export interface CliCall {
  args: readonly string[];
  environment: Record<string, string>;
  input: string;
}

// The build replaces the entry point with a link to its bundle.
const link = /^import '(.+)';$/m.exec(readFileSync(new URL(workerData), 'utf8'))?.[1];
const main = new URL(link ?? '', workerData);
let calls = 0;

function recorder(chunks: Buffer[]): Writable {
  return new Writable({
    write(chunk: Buffer, _encoding, done) {
      chunks.push(Buffer.from(chunk));
      done();
    },
  });
}

parentPort?.on('message', async ({ args, environment, input }: CliCall) => {
  const outputs: Buffer[][] = [[], []];
  const [stdout, stderr] = outputs.map(recorder);
  const stdin = Readable.from(input === '' ? [] : [Buffer.from(input)]);
  for (const [name, value] of Object.entries({ stdin, stdout, stderr }))
    Object.defineProperty(process, name, { value, configurable: true });
  globalThis.console = new Console(stdout, stderr);
  for (const name of Object.keys(process.env)) delete process.env[name];
  Object.assign(process.env, environment);
  process.argv.splice(2, Infinity, ...args);
  process.exitCode = 0;
  // A new query makes Node.js evaluate the entry point again, but not the modules that it imports.
  await import(`${main}?${calls++}`);
  const [out, error] = outputs.map((chunks) => Buffer.concat(chunks).toString());
  parentPort?.postMessage({ code: process.exitCode, stdout: out, stderr: error });
});
