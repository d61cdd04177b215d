/**
 * Measures all the work that the log hash adds to one slot of three replicas: each extends its chain, and the hash is
 * written into and compared in two ACCEPT and two ACCEPTED frames.
 */
import { Prng } from '../../../src/base/prng.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import { ACCEPT, ACCEPTED, M_COMMIT, M_FROM, M_KIND, MESSAGE_FIELDS } from '../../../src/paxos/message.ts';
import { Replica } from '../../../src/paxos/replica.ts';
import { HistoryGuard, type HistoryGuardPorts } from '../../../src/replica/group/history-guard.ts';
import { LogChain } from '../../../src/replica/group/log-chain.ts';
import { decodeFrame, encodeFrame } from '../../../src/transport/frame.ts';
import type { Subject } from '../../harness/harness.ts';

const WINDOW_SLOTS = 200_000;
const TIMING = {
  ...{ heartbeatTicks: 5, electionTimeoutTicks: 30, electionJitterTicks: 30 },
  ...{ retryTicks: 10, windowSlotsMax: 256, quiesceTicks: 0 },
};

export function logHash(): Subject {
  const chains = [0, 1, 2].map(() => new LogChain());
  const guards = chains.map((chain, self) => {
    const configuration = new Configuration(1, [1, 2, 3], self);
    const replica = new Replica({ configuration, timing: TIMING, prng: new Prng(1), sameValue: () => true });
    // The other ports are used only after a mismatch.
    return new HistoryGuard({ chain, replica } as HistoryGuardPorts);
  });
  const [sent, received] = [new Float64Array(MESSAGE_FIELDS), new Float64Array(MESSAGE_FIELDS)];
  const words = new Int32Array(32);
  const pass = (kind: number, from: number, to: number): void => {
    sent[M_KIND] = kind;
    sent[M_FROM] = from;
    sent[M_COMMIT] = chains[from].end;
    encodeFrame(words, 0, 0, sent);
    guards[from].stamp(words, 0);
    decodeFrame(words, 0, to, received);
    if (!guards[to].admits(received, words, 0)) throw new Error('equal logs must be admitted');
  };
  return {
    operation: 'slots',
    window() {
      for (let slot = chains[0].end, end = slot + WINDOW_SLOTS; slot < end; slot++) {
        for (const chain of chains) chain.note(slot, 4096, slot);
        for (let follower = 1; follower < 3; follower++) {
          pass(ACCEPT, 0, follower);
          pass(ACCEPTED, follower, 0);
        }
        for (const chain of chains) chain.extend(slot + 1);
      }
      for (const chain of chains) chain.forget(chain.end);
      return WINDOW_SLOTS;
    },
    hash: () => chains[0].hashAt(chains[0].end),
    figures: (slots, seconds) => ({ nsPerSlot: (seconds * 1e9) / slots }),
  };
}
