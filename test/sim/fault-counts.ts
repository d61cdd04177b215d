/**
 * Counters for the simulator's fault classes. A new class needs a field here, a rate in faults.ts, and code that
 * injects it.
 */
import { LOG_FAILED, LOG_FULL, LOG_SLOW } from '../../src/rings/layout.ts';

/** The counters that record how members reacted, rather than injected faults. */
const OUTCOMES: ReadonlySet<string> = new Set([
  'rejoin',
  'snapshot',
  'snapshotFallback',
  'snapshotInstall',
  'retiredSegment',
  'forwardedRun',
  'forwardRewind',
  'unknownOutcome',
  'resumedSession',
  'logFull',
  'logSlow',
  'logFailed',
  'leaseRead',
  'grantedRead',
  'confirmedRead',
  'severalHolders',
  'earlyCommit',
  'sessionRead',
  'staleRead',
  'reconfiguration',
  'reusedPlace',
  'rest',
  'pausedSlot',
  'crashWhilePaused',
  'roleWhilePaused',
  'epochWhilePaused',
  'restoreWhilePaused',
  'coldRead',
  'interruptedCall',
]);

/** Counts how often each fault class was injected. A swarm of runs fails if some class never occurred. */
export class FaultCounts {
  loss = 0;
  duplicate = 0;
  delay = 0;
  /** `farFrame` counts the frames delayed by link latency, and `fullRing` the times that a link had no capacity. */
  farFrame = 0;
  fullRing = 0;
  replay = 0;
  partition = 0;
  oneWayPartition = 0;
  partitionedFrame = 0;
  crash = 0;
  pause = 0;
  lostWrite = 0;
  tornWrite = 0;
  reorderedWrite = 0;
  slowDisk = 0;
  sluggish = 0;
  diskError = 0;
  drift = 0;
  powerCut = 0;
  misroute = 0;
  transfer = 0;
  epochStatus = 0;
  leaderPolicy = 0;
  suspicion = 0;
  falseSuspicion = 0;
  clog = 0;
  cloggedFrame = 0;
  mesh = 0;
  flap = 0;
  bitRot = 0;
  headerRot = 0;
  misdirectedWrite = 0;
  wipedDirectory = 0;
  refusedDirectory = 0;
  oldCopy = 0;
  move = 0;
  diskFull = 0;
  refusedSegment = 0;
  refusedSubmit = 0;
  logFull = 0;
  logSlow = 0;
  logFailed = 0;
  rejoin = 0;
  crashBeforeSubmit = 0;
  crashAfterSubmit = 0;
  crashBeforeDurable = 0;
  crashAfterDurable = 0;
  crashAtSegment = 0;
  crashLoop = 0;
  clockJump = 0;
  clockStop = 0;
  resend = 0;
  heldRequest = 0;
  clientRestart = 0;
  unknownOutcome = 0;
  resumedSession = 0;
  forwardedRun = 0;
  forwardRewind = 0;
  leaseRead = 0;
  grantedRead = 0;
  /** The number of times that two standings could have confirmed a read. */
  confirmedRead = 0;
  severalHolders = 0;
  /** The number of times that a follower was the first member to commit a slot. */
  earlyCommit = 0;
  sessionRead = 0;
  staleRead = 0;
  snapshot = 0;
  snapshotFailure = 0;
  snapshotRot = 0;
  snapshotFallback = 0;
  snapshotInstall = 0;
  /**
   * Crashes while a snapshot is written, published, installed or removed, and crashes while the machine is restored
   * from one.
   */
  crashAtSnapshot = 0;
  crashWhileRestoring = 0;
  /**
   * Deleted snapshots that reappeared after a crash, and snapshots that survived a crash before their publication was
   * reported.
   */
  snapshotComesBack = 0;
  snapshotUntold = 0;
  retiredSegment = 0;
  recycledSegment = 0;
  leftOut = 0;
  noDescriptor = 0;
  largeCommand = 0;
  withdrawnCommand = 0;
  /** Fences of a session, and the commands that they took back and that were then dropped or submitted again. */
  fence = 0;
  droppedCommand = 0;
  resubmittedCommand = 0;
  poisonedGroup = 0;
  /** The number of reconfigurations. It is only a statistic, and may be 0 in a passing swarm. */
  reconfiguration = 0;
  /** The number of new members that took the member index of a removed one. */
  reusedPlace = 0;
  /** The number of ticks in which a group was quiesced on a member. */
  rest = 0;
  costlyCall = 0;
  /** The iterations that began within a slot, and the crashes, changes of role or epoch, and restores that met one. */
  pausedSlot = 0;
  crashWhilePaused = 0;
  roleWhilePaused = 0;
  epochWhilePaused = 0;
  restoreWhilePaused = 0;
  /** The reads of scratch files, the commands and queries that were repeated for them, and the failed accesses. */
  coldRead = 0;
  interruptedCall = 0;
  scratchError = 0;

  onLogState(state: number): void {
    if (state === LOG_FULL) this.logFull += 1;
    if (state === LOG_SLOW) this.logSlow += 1;
    if (state === LOG_FAILED) this.logFailed += 1;
  }

  /** True for a counter that is only a statistic, and so may stay 0 in a whole swarm. */
  isReport(name: string): boolean {
    const ofColdRuns = ['coldRead', 'interruptedCall', 'scratchError'];
    return ['reconfiguration', 'reusedPlace', 'epochWhilePaused', 'restoreWhilePaused', ...ofColdRuns].includes(name);
  }

  /** The number of injected faults. Counters of the members' reactions are not included. */
  get total(): number {
    const counts = Object.entries(this) as [string, number][];
    return counts.reduce((sum, [name, count]) => sum + (OUTCOMES.has(name) ? 0 : count), 0);
  }

  add(other: FaultCounts): void {
    const mine = this as unknown as Record<string, number>;
    for (const [name, count] of Object.entries(other) as [string, number][]) mine[name] = (mine[name] ?? 0) + count;
  }
}
