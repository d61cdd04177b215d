/** Warns if the lookup of a member's host name is slow or fails, which would otherwise look like a dead member. */
import { lookupListeners } from '../../api/net/name-lookup.ts';

const REPEAT_MS = 60_000;

/** Returns the function that ends the warnings. */
export function warnOfLookups(
  members: () => readonly { id: number; host: string }[],
  warn: (text: string) => void,
): () => void {
  const warnedMs = new Map<string, number>();
  const onProblem = (host: string, problem: string): void => {
    const member = members().find((one) => one.host === host);
    if (member === undefined) return;
    const text = `The lookup of ${host}, the name of node ${member.id}, ${problem}. If that node is running, check its DNS record and the name server.`;
    if (performance.now() - (warnedMs.get(text) ?? -REPEAT_MS) < REPEAT_MS) return;
    warnedMs.set(text, performance.now());
    warn(text);
  };
  lookupListeners.add(onProblem);
  return () => void lookupListeners.delete(onProblem);
}
