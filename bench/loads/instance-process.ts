/** Starts a process that takes its plan as an argument, reports that it is ready, and then answers one request at a time. */
import { fork, type Serializable } from 'node:child_process';
import { once } from 'node:events';

/** `stack` receives the function that ends the process. With a `core`, `taskset` pins all of its threads to that one. */
export async function startInstance<Request extends Serializable, Result>(
  module: URL,
  plan: { index: number },
  stack: (() => unknown)[],
  core?: number,
): Promise<(request: Request) => Promise<Result>> {
  const child = fork(module, [JSON.stringify(plan)], {
    serialization: 'advanced',
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    ...(core !== undefined && { execPath: 'taskset', execArgv: ['-c', `${core}`, process.execPath] }),
  });
  let output = '';
  child.stderr?.on('data', (chunk) => {
    output += chunk;
  });
  const closed = once(child, 'close');
  stack.push(() => {
    child.kill('SIGKILL');
    return closed;
  });
  const failed = closed.then(([code, signal]) => {
    throw new Error(`Instance ${plan.index + 1} ended: ${/^\w*Error.*/m.exec(output)?.[0] ?? signal ?? code}`);
  });
  const reply = async (): Promise<Result> => (await Promise.race([failed, once(child, 'message')]))[0];
  await reply();
  return (request) => {
    // If the process has ended, the reply says why.
    child.send(request, () => {});
    return reply();
  };
}

/** Runs one of the tasks that a process has passed to `serveTasks`. */
export type Ask<Tasks> = <Name extends keyof Tasks & string>(
  name: Name,
  ...args: Tasks[Name] extends (...args: infer Args) => unknown ? Args : never
) => Promise<Tasks[Name] extends (...args: never[]) => infer Result ? Awaited<Result> : never>;

/** Like `startInstance`, for a process that calls `serveTasks`. */
export async function startTasks<Tasks>(
  module: URL,
  plan: { index: number },
  stack: (() => unknown)[],
  core?: number,
): Promise<Ask<Tasks>> {
  const request = await startInstance<unknown[], [never]>(module, plan, stack, core);
  return async (name, ...args) => (await request([name, ...args]))[0];
}

/** Reports that this process is ready. A failed task is an unhandled rejection, which ends it and so fails the case. */
export function serveTasks(tasks: Readonly<Record<string, (...args: never[]) => unknown>>): void {
  process.on('message', async ([name, ...args]: [string, ...never[]]) => process.send?.([await tasks[name](...args)]));
  process.send?.('ready');
}
