/**
 * The faults of a run and their intensity: either drawn from the seed (swarm testing) or all at a moderate rate. Rates
 * are per virtual tick unless stated otherwise. A value of 0 turns a fault class off, which is how a failing run is
 * shrunk.
 */
import type { Prng } from '../../src/base/prng.ts';

export interface FaultMix {
  /** Chance per frame that it is lost, sent twice, or delayed by up to `delayTicksMax`. */
  loss: number;
  duplicate: number;
  delayTicksMax: number;
  /**
   * Each direction of a link has a fixed latency of up to `distanceTicks`, and carries `linkBytesPerTick` bytes per
   * tick (0 = unlimited).
   */
  distanceTicks: number;
  linkBytesPerTick: number;
  /**
   * If nonzero, the run uses the timeouts and window of a real engine. Otherwise it uses shorter timeouts and a smaller
   * window.
   */
  realTiming: number;
  /** Chance per frame that it is recorded, and chance per tick that a recorded frame is delivered again. */
  replay: number;
  /** Chance per tick that a partition begins (kind drawn), and its mean length. */
  partition: number;
  partitionTicks: number;
  /** Chance per tick that a given member crashes. */
  crash: number;
  restartTicks: number;
  pause: number;
  pauseTicks: number;
  /** Chance per crash that writes in flight tear or survive out of order, instead of vanishing. */
  tear: number;
  /** Chance per submission that it takes up to `slowDiskTicks`. */
  slowDisk: number;
  slowDiskTicks: number;
  /** Chance per tick and member that its disk is sluggish, and for how long: every write takes a timeout or more. */
  sluggish: number;
  sluggishTicks: number;
  /** Chance per submission that the device fails, and stays failed until the member restarts. */
  diskError: number;
  /** Member clocks run at a rate of 1 ± `drift`. Leases allow for that drift, and last `leaseTicks`. */
  drift: number;
  leaseTicks: number;
  /** Chance per tick that all members lose power at once. */
  powerCut: number;
  /** Chance per tick that a client forgets its route and is sent to a random replica. */
  misroute: number;
  /** Chance per tick of a leadership transfer. */
  transfer: number;
  /** Chance per tick and member that its node gives it an epoch status or a leader policy, and for how long. */
  nodeInput: number;
  nodeInputTicks: number;
  /**
   * Chance per crash that the other members are notified, and chance per tick that a random member is reported dead.
   */
  suspicion: number;
  falseSuspicion: number;
  /** Chance per tick that a client dies and restarts with another session. */
  clientDeath: number;
  /** Chance per tick that one direction of a link holds everything back, then lets it all through at once. */
  clog: number;
  clogTicks: number;
  /**
   * Chance per tick that only some links stay up (a star, a chain, a bridge or a random graph), for as long as a
   * partition lasts.
   */
  mesh: number;
  /** Chance per tick that a link begins to go up and down, and how long it stays in one state at most. */
  flap: number;
  flapTicks: number;
  /** Chance per tick that a disk corrupts durable data. At most one member at a time loses state (rule S12). */
  bitRot: number;
  /** Chance per corruption that it may hit the newest record of a log that has been idle for a while (rule S11). */
  idleRot: number;
  misdirect: number;
  wipe: number;
  /**
   * Chance per tick that a disk is rolled back to an old copy, and that the whole cluster moves to copies of its disks.
   */
  oldCopy: number;
  move: number;
  /** Chance per tick and member that its disk is full, and for how long. */
  diskFull: number;
  diskFullTicks: number;
  /** Chance per tick and member of a crash at a randomly chosen upcoming persist point. */
  crashPoint: number;
  /** Chance per tick and member that it crashes three to six times in a row, in recovery or soon after. */
  crashLoop: number;
  /** Chance per tick and member that its clock jumps by up to `clockJumpTicks`, forward or standing still. */
  clockJump: number;
  clockJumpTicks: number;
  /** Chance per tick that a client sends everything unanswered again. */
  resend: number;
  /** Chance per tick that a client's requests are delayed for up to `holdTicks`. */
  hold: number;
  holdTicks: number;
  /** Chance per snapshot that publishing it fails, and chance per tick that a member's newest snapshot is corrupted. */
  snapshotFailure: number;
  snapshotRot: number;
  /** Chance that opening a snapshot fails for lack of file descriptors. */
  noDescriptor: number;
  /** Chance per command that it is larger than a batch and has an unusually large reply. */
  largeCommand: number;
  /**
   * Chance per tick that a client sends a command that no machine can apply. It affects at most one group, in runs with
   * several groups.
   */
  poison: number;
  /** Chance per tick that a client withdraws the commands that no worker has passed on yet. */
  withdrawal: number;
  /** Chance that a client gives up on commands that take long, and drops them before they are sent again. */
  impatience: number;
  /** Chance per command or query that it keeps its member busy for up to `costTicks`, so that slots pause. */
  costly: number;
  costTicks: number;
  /** Chance per start that a member keeps its registers on a slow disk. It needs costs. */
  cold: number;
  /** Chance per access of that disk that it fails. */
  scratchError: number;
}

export const NO_FAULTS: FaultMix = {
  loss: 0,
  duplicate: 0,
  delayTicksMax: 0,
  replay: 0,
  partition: 0,
  partitionTicks: 0,
  crash: 0,
  restartTicks: 50,
  pause: 0,
  pauseTicks: 0,
  tear: 0,
  slowDisk: 0,
  slowDiskTicks: 0,
  sluggish: 0,
  sluggishTicks: 0,
  diskError: 0,
  drift: 0,
  leaseTicks: 20,
  powerCut: 0,
  misroute: 0,
  transfer: 0,
  nodeInput: 0,
  nodeInputTicks: 0,
  suspicion: 0,
  falseSuspicion: 0,
  clientDeath: 0,
  clog: 0,
  clogTicks: 0,
  mesh: 0,
  flap: 0,
  flapTicks: 0,
  bitRot: 0,
  idleRot: 0,
  misdirect: 0,
  wipe: 0,
  oldCopy: 0,
  move: 0,
  diskFull: 0,
  diskFullTicks: 0,
  crashPoint: 0,
  crashLoop: 0,
  clockJump: 0,
  clockJumpTicks: 0,
  resend: 0,
  hold: 0,
  holdTicks: 0,
  snapshotFailure: 0,
  snapshotRot: 0,
  noDescriptor: 0,
  largeCommand: 0,
  poison: 0,
  withdrawal: 0,
  impatience: 0,
  costly: 0,
  costTicks: 0,
  cold: 0,
  scratchError: 0,
  distanceTicks: 0,
  linkBytesPerTick: 0,
  realTiming: 0,
};

export const MODERATE_FAULTS: FaultMix = {
  loss: 0.02,
  duplicate: 0.02,
  delayTicksMax: 3,
  replay: 0.02,
  partition: 0.004,
  partitionTicks: 80,
  crash: 0.001,
  restartTicks: 60,
  pause: 0.002,
  pauseTicks: 80,
  tear: 0.7,
  slowDisk: 0.05,
  slowDiskTicks: 10,
  sluggish: 0.0003,
  sluggishTicks: 300,
  diskError: 0.0002,
  drift: 0.1,
  leaseTicks: 20,
  powerCut: 0.0005,
  misroute: 0.002,
  transfer: 0.002,
  nodeInput: 0.001,
  nodeInputTicks: 60,
  suspicion: 0.5,
  falseSuspicion: 0.0005,
  clientDeath: 0.003,
  clog: 0.004,
  clogTicks: 40,
  mesh: 0.003,
  flap: 0.001,
  flapTicks: 30,
  bitRot: 0.001,
  idleRot: 0.5,
  misdirect: 0.001,
  wipe: 0.0005,
  oldCopy: 0.001,
  move: 0.0003,
  diskFull: 0.0003,
  diskFullTicks: 100,
  crashPoint: 0.0006,
  crashLoop: 0.0001,
  clockJump: 0.001,
  clockJumpTicks: 60,
  resend: 0.003,
  hold: 0.003,
  holdTicks: 30,
  snapshotFailure: 0.05,
  snapshotRot: 0.005,
  noDescriptor: 0.05,
  largeCommand: 0.02,
  poison: 0.0005,
  withdrawal: 0.01,
  impatience: 0.15,
  costly: 0,
  costTicks: 0,
  cold: 0,
  scratchError: 0,
  distanceTicks: 8,
  linkBytesPerTick: 1 << 15,
  realTiming: 1,
};

export const SOUND_MEDIA = { bitRot: 0, misdirect: 0, wipe: 0, oldCopy: 0, snapshotRot: 0 };

/**
 * Makes each fault class off, moderate or extreme. Each class has its own random stream, so adding a class does not
 * change the others for a given seed.
 */
export function drawFaults(prng: Prng): FaultMix {
  const mix: FaultMix = { ...MODERATE_FAULTS };
  for (const name of Object.keys(mix) as (keyof FaultMix)[]) {
    const roll = prng.fork(name).float();
    if (roll < 0.3 && name !== 'restartTicks') mix[name] = 0;
    else if (roll > 0.8) mix[name] = extreme(name, mix[name]);
  }
  // A member that lost its state needs all others to rejoin, so only runs without disk damage can end with a minority
  // left down.
  if (prng.fork('sound media').chance(0.4)) Object.assign(mix, SOUND_MEDIA);
  const costs = prng.fork('costs');
  if (costs.chance(0.4)) Object.assign(mix, { costly: costs.pick([0.05, 0.3, 1]), costTicks: costs.pick([1, 2, 6]) });
  if (mix.costly > 0 && costs.chance(0.3)) Object.assign(mix, { cold: 0.7, scratchError: costs.pick([0, 0.002]) });
  return mix;
}

/**
 * Adapts most mixes to read grants. These exist only while a round trip is shorter than a lease, and are endangered
 * most by drift, pauses, partitions and transfers.
 */
export function favorGrants(drawn: FaultMix, prng: Prng): FaultMix {
  if (prng.chance(0.2)) return drawn;
  const mix = { ...drawn, distanceTicks: drawn.distanceTicks >> 3, delayTicksMax: Math.floor(drawn.delayTicksMax / 3) };
  for (const name of ['drift', 'pause', 'pauseTicks', 'partition', 'partitionTicks', 'transfer'] as const)
    mix[name] ||= MODERATE_FAULTS[name];
  for (const name of ['pause', 'partition', 'mesh', 'crash', 'crashPoint', 'restartTicks', 'nodeInput'] as const)
    mix[name] = Math.min(mix[name], MODERATE_FAULTS[name]);
  return mix;
}

function extreme(name: keyof FaultMix, moderate: number): number {
  if (name === 'linkBytesPerTick') return moderate / 4;
  if (name.endsWith('Ticks') || name.endsWith('TicksMax')) return moderate * 4;
  if (name === 'crashLoop') return moderate * 2;
  if (name === 'tear' || name === 'idleRot' || name === 'suspicion') return 1;
  if (name === 'drift') return 0.5;
  if (name === 'loss' || name === 'duplicate') return 0.25;
  return moderate * 6;
}
