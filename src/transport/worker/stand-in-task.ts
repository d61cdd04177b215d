/** The code of the stand-in thread (stand-in.ts). It touches no file after it has loaded. */
import type { MessagePort } from 'node:worker_threads';
import { HOUSEKEEPING_MS_MAX, PING_MS, SILENT_MS_MAX } from '../../base/limits.ts';
import { WORKER_HEARTBEAT_WORD, WORKER_LONG_CALL_WORD } from '../../rings/layout.ts';
import { makeDial } from '../connection/dialer.ts';
import { sendSignOfLife } from '../connection/probe.ts';
import type { StandInReport } from './stand-in.ts';

/** The transport counts as blocked if it has not reported for this long. */
const BLOCKED_MS = HOUSEKEEPING_MS_MAX + 150;
/** After this long without progress the watchdog gives up the thread, so the peers should give up its links. */
const BLOCKED_MS_MAX = 30_000;

/** Serves the reports that arrive on `port`, until `undefined` arrives. */
export function runStandIn(port: MessagePort): void {
  let timer: NodeJS.Timeout | undefined;
  let heartbeat = 0;
  const standIn = (report: StandInReport, blockedMs: number): void => {
    const dial = makeDial(report.credentials, report.isInsecure);
    for (const target of report.targets) sendSignOfLife(dial, target, report.self, SILENT_MS_MAX);
    const words = new Int32Array(report.workerBlock);
    const earlier = heartbeat;
    heartbeat = Atomics.load(words, WORKER_HEARTBEAT_WORD);
    const stalledMs = heartbeat !== earlier || Atomics.load(words, WORKER_LONG_CALL_WORD) === 1 ? 0 : blockedMs;
    if (stalledMs < BLOCKED_MS_MAX) timer = setTimeout(standIn, PING_MS, report, stalledMs + PING_MS);
  };
  port.on('message', (report: StandInReport | undefined) => {
    clearTimeout(timer);
    // In a worker thread, this ends only the thread. It does not wait for probes that are still connecting.
    if (report === undefined) process.exit();
    timer = setTimeout(standIn, BLOCKED_MS, report, BLOCKED_MS);
  });
}
