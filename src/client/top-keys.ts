/** `topKeys` of a remote client and of the command line. Each node counts only the reads that it serves, so all are asked. */

import { KEYS_PATH } from '../api/net/paths.ts';
import { busiestOf, checkedLimit, MEASURED_MS, type TopKeys, type TopKeysOptions } from '../api/top-keys.ts';
import { readUtf8 } from '../base/utf8.ts';
import { checkSignal, checkTimeout } from './check-options.ts';
import type { HttpClient, HttpRequest } from './http-client.ts';
import type { Cancellation, PoolNode } from './node-pool.ts';

/** The time for which the other nodes may still answer after the first one. */
const STRAGGLER_MS = 1000;

/** The answer of `GET /keys`. An in-process cluster has no `node`. */
type NodeKeys = TopKeys & { node?: number };

export async function remoteTopKeys(
  http: HttpClient,
  options: TopKeysOptions | undefined,
  isSinglePass = false,
): Promise<TopKeys> {
  const limit = checkedLimit(options);
  const signal = checkSignal(options?.signal);
  const timeoutMs = checkTimeout(options?.timeout ?? http.timeoutMs);
  const request: HttpRequest = {
    method: 'GET',
    kind: 'read',
    path: KEYS_PATH,
    parameters: { limit },
    timeoutMs,
    passesTimeout: true,
  };
  const ask = async (node: PoolNode, cancellation: Cancellation): Promise<NodeKeys> =>
    JSON.parse(readUtf8(await http.attempt(node, request, cancellation)));
  const send = async (first: PoolNode, cancellation: Cancellation): Promise<TopKeys> => {
    const others = new Map(http.pool.nodes.map((node) => [node.url.href, node]));
    others.delete(first.url.href);
    const end = new AbortController();
    const more = Promise.allSettled([...others.values()].map((node) => ask(node, end.signal)));
    let timer: NodeJS.Timeout | undefined;
    try {
      const answers = [await ask(first, cancellation)];
      timer = setTimeout(() => end.abort(), STRAGGLER_MS);
      for (const outcome of await more)
        if (outcome.status === 'fulfilled' && answers.every(({ node }) => node !== outcome.value.node))
          answers.push(outcome.value);
      return merge(answers, limit);
    } finally {
      clearTimeout(timer);
      end.abort();
    }
  };
  const wholeMs = checkTimeout(timeoutMs + MEASURED_MS + STRAGGLER_MS);
  // A scan is expensive, so a slow node is not soon taken for a stalled one.
  return http.pool.run({ kind: 'read', timeoutMs: wholeMs, holdMs: wholeMs / 2, isSinglePass, signal, send });
}

function merge(answers: readonly TopKeys[], limit: number): TopKeys {
  const busiest = new Map<string, TopKeys['busiest'][number]>();
  for (const entry of answers.flatMap((answer) => answer.busiest)) {
    const name = JSON.stringify([entry.type, entry.key, entry.shard]);
    const { writesPerSecond = 0, readsPerSecond = 0 } = busiest.get(name) ?? {};
    busiest.set(name, {
      ...entry,
      writesPerSecond: Math.max(writesPerSecond, entry.writesPerSecond),
      readsPerSecond: readsPerSecond + entry.readsPerSecond,
    });
  }
  return { busiest: busiestOf(busiest.values(), limit), largest: answers[0].largest };
}
