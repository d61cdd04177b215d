/**
 * Counts the calls of functions in every thread of this process, with V8's precise coverage. The product therefore needs
 * no counters. Block coverage is used, because V8 does not optimize code under the coverage of whole functions.
 */
import type { Profiler } from 'node:inspector';
import { Session } from 'node:inspector/promises';

type Post = (method: string, params?: object) => Promise<unknown>;

const COVERAGE = { callCount: true, detailed: true };

/**
 * Call it before the counted code is loaded. Returns a function that resolves with the calls since its previous call, by
 * the name of the function, in the modules whose URL begins with `folder`.
 */
export async function countCalls(folder: string): Promise<() => Promise<Map<string, number>>> {
  const session = new Session();
  session.connect();
  const own: Post = (method, params) => session.post(method, params);
  const workers = new Map<string, Post>();
  const pending = new Map<number, { sessionId: string; resolve(result: unknown): void }>();
  let lastId = 0;
  session.on('NodeWorker.attachedToWorker', ({ params: { sessionId } }) => {
    const post: Post = (method, params) =>
      new Promise((resolve) => {
        const id = ++lastId;
        pending.set(id, { sessionId, resolve });
        void own('NodeWorker.sendMessageToWorker', { sessionId, message: JSON.stringify({ id, method, params }) });
      });
    workers.set(sessionId, post);
    void begin(post).then(() => post('Runtime.runIfWaitingForDebugger'));
  });
  session.on('NodeWorker.receivedMessageFromWorker', ({ params }) => {
    const { id, result } = JSON.parse(params.message);
    pending.get(id)?.resolve(result);
    pending.delete(id);
  });
  session.on('NodeWorker.detachedFromWorker', ({ params }) => {
    workers.delete(params.sessionId);
    for (const { sessionId, resolve } of pending.values()) if (sessionId === params.sessionId) resolve(undefined);
  });
  await begin(own);
  await own('NodeWorker.enable', { waitForDebuggerOnStart: true });
  return async () => {
    const answers = await Promise.all([own, ...workers.values()].map((post) => post('Profiler.takePreciseCoverage')));
    const scripts = (answers as (Profiler.TakePreciseCoverageReturnType | undefined)[]).flatMap(
      (one) => one?.result ?? [],
    );
    const calls = new Map<string, number>();
    for (const { functions } of scripts.filter(({ url }) => url.startsWith(folder)))
      for (const { functionName, ranges } of functions)
        calls.set(functionName, (calls.get(functionName) ?? 0) + ranges[0].count);
    return calls;
  };
}

async function begin(post: Post): Promise<void> {
  await post('Profiler.enable');
  await post('Profiler.startPreciseCoverage', COVERAGE);
}
