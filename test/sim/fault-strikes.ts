/**
 * Chooses and injects the faults of each tick. The fault classes use separate random generators, so that turning one
 * off does not change the choices of the others.
 *
 *   tick ─▶ network ─▶ power ─▶ each member: crash, pause, clock, persist point, disk ─▶ damage to one disk ─▶ clients
 *
 * At most one member at a time may lose its promises and votes, because two such members would need an operator (rule
 * S12).
 */
import type { Prng } from '../../src/base/prng.ts';
import type { MemberIndex } from '../../src/base/types.ts';
import type { FaultCounts } from './fault-counts.ts';
import { NodeInputs } from './fault-inputs.ts';
import { LeaderCuts } from './fault-leaders.ts';
import type { FaultMix } from './faults.ts';
import type { SimClient } from './sim-client.ts';
import { Copies } from './sim-copies.ts';
import { farewell } from './sim-machine.ts';
import type { SimMember } from './sim-member.ts';
import type { SimNetwork } from './sim-network.ts';

const RESTORE_ROT_CHANCE = 0.3;

/** The fraction of crashes at persist points that hit a step of a snapshot. */
const SNAPSHOT_POINT_CHANCE = 0.3;
/**
 * Chance per tick of arming a crash in a member that is restoring a snapshot. It is high because restores are short and
 * rare.
 */
const RESTORING_CHANCE = 0.3;
const LOOP_CRASHES_MIN = 3;
const LOOP_CRASHES_MAX = 7;
/** In a crash loop, the next crash comes at most this many ticks after a start. */
const LOOP_TICKS_MAX = 8;

/** The part of the simulator that fault injection needs. */
export interface Struck {
  readonly members: readonly SimMember[];
  readonly clients: readonly SimClient[];
  readonly network: SimNetwork;
  readonly counts: FaultCounts;
  now(): number;
  /** True if there are enough other voters for one member to recover lost state from them. */
  mayForget(): boolean;
  crash(member: MemberIndex, why: string): void;
  restartClient(client: SimClient): void;
  say(text: string): void;
}

/** A member that crashes again and again. */
interface Loop {
  crashesLeft: number;
  crashTick: number;
  lives: number;
}

/** True if the member has lost votes or a snapshot, and has not recovered them yet. */
export function isUnsound({ isForgetful, snapshots, life }: SimMember): boolean {
  return isForgetful || snapshots.isDoubtful(life?.groups);
}

export class FaultStrikes {
  readonly #struck: Struck;
  readonly #faults: FaultMix;
  readonly #prng: Prng;
  readonly #linkPrng: Prng;
  readonly #mediumPrng: Prng;
  readonly #clockPrng: Prng;
  readonly #pointPrng: Prng;
  readonly #clientPrng: Prng;
  readonly #snapshotPrng: Prng;
  readonly #slowPrng: Prng;
  readonly #suspicionPrng: Prng;
  readonly #replayPrng: Prng;
  readonly #deathPrng: Prng;
  readonly #copies: Copies;
  readonly #inputs: NodeInputs;
  readonly #poisonPrng: Prng;
  readonly #withdrawalPrng: Prng;
  readonly #farewellPrng: Prng;
  readonly leaders: LeaderCuts;
  #hasPoisoned = false;
  readonly #loops = new Map<MemberIndex, Loop>();

  constructor(struck: Struck, faults: FaultMix, prng: Prng) {
    this.#struck = struck;
    this.#faults = faults;
    this.#prng = prng;
    this.#linkPrng = prng.fork('links');
    this.#mediumPrng = prng.fork('medium');
    this.#clockPrng = prng.fork('clocks');
    this.#pointPrng = prng.fork('points');
    this.#clientPrng = prng.fork('requests');
    this.#snapshotPrng = prng.fork('snapshots');
    this.#slowPrng = prng.fork('sluggish');
    this.#suspicionPrng = prng.fork('suspicion');
    this.#replayPrng = prng.fork('replay');
    this.#deathPrng = prng.fork('client deaths');
    this.#copies = new Copies(struck, faults, prng.fork('copies'));
    this.#inputs = new NodeInputs(struck, faults, prng.fork('inputs'));
    this.leaders = new LeaderCuts(struck, faults, prng.fork('leader cuts'));
    this.#poisonPrng = prng.fork('poison');
    this.#withdrawalPrng = prng.fork('withdrawals');
    this.#farewellPrng = prng.fork('farewells');
  }

  /** Injects the faults of one tick. */
  strike(): void {
    if (!this.leaders.isActive) this.#strikeNetwork();
    this.leaders.strike();
    if (this.#prng.chance(this.#faults.powerCut)) {
      this.#struck.counts.powerCut += 1;
      for (const { index } of this.#struck.members) this.#struck.crash(index, 'the power is cut');
    }
    for (const member of this.#struck.members) {
      this.#strikeProcess(member);
      this.#strikeClock(member);
      this.#strikePoint(member);
      this.#strikeSpace(member);
    }
    this.suspect(this.#suspicionPrng.pick(this.#struck.members), this.#faults.falseSuspicion);
    this.#strikeMedium();
    this.#copies.strike(!this.#struck.members.some(isUnsound));
    this.#inputs.strike();
    this.#strikeSnapshots();
    this.#strikeClients();
  }

  #strikeNetwork(): void {
    const { network } = this.#struck;
    const faults = this.#faults;
    const now = this.#struck.now();
    if (this.#prng.chance(faults.partition)) {
      network.cuts.partition(now + this.#prng.range(1, 2 * faults.partitionTicks + 2));
      this.#struck.say('the network is partitioned');
    }
    if (this.#linkPrng.chance(faults.mesh)) {
      network.cuts.mesh(now + this.#linkPrng.range(1, 2 * faults.partitionTicks + 2));
      this.#struck.say('part of the links stand');
    }
    if (this.#linkPrng.chance(faults.flap)) network.cuts.flap(now, faults.flapTicks);
    if (this.#linkPrng.chance(faults.clog)) network.clog();
    if (this.#replayPrng.chance(faults.replay)) network.replay();
  }

  #strikeProcess(member: SimMember): void {
    const { counts, now, say, crash } = this.#struck;
    const faults = this.#faults;
    if (this.#prng.chance(faults.crash) && member.isUp) {
      counts.crash += 1;
      crash(member.index, 'crash');
    }
    if (this.#prng.chance(faults.pause) && member.isRunning) {
      counts.pause += 1;
      member.pausedUntil = now() + this.#prng.range(1, faults.pauseTicks + 2);
      member.clock.wasStopped = true;
      say(`member ${member.index} pauses until ${member.pausedUntil}`);
    }
  }

  /**
   * With probability `chance`, reports `gone` as dead. Each other running member receives the report with probability
   * 0.8.
   */
  suspect(gone: SimMember, chance: number): void {
    const prng = this.#suspicionPrng;
    if (!prng.chance(chance)) return;
    if (gone.isUp) this.#struck.counts.falseSuspicion += 1;
    else this.#struck.counts.suspicion += 1;
    for (const member of this.#struck.members)
      if (member !== gone && member.isRunning && prng.chance(0.8)) member.suspect(gone);
  }

  /** Makes a member's clock run fast or slow, jump ahead, or pause for a while. */
  #strikeClock(member: SimMember): void {
    const { counts } = this.#struck;
    const { drift, clockJump, clockJumpTicks } = this.#faults;
    if (drift > 0 && this.#prng.chance(0.001)) {
      counts.drift += 1;
      // Half of the rates lie at a limit.
      member.clock.rate = 1 + drift * Math.max(-1, Math.min(1, 4 * this.#prng.float() - 2));
    }
    if (!this.#clockPrng.chance(clockJump)) return;
    const isAhead = this.#clockPrng.chance(0.5);
    const ticks = this.#clockPrng.range(1, clockJumpTicks + 2);
    member.clock.debt += isAhead ? ticks : -ticks;
    if (isAhead) counts.clockJump += 1;
    else counts.clockStop += 1;
  }

  /** Crashes at persist points, and crash loops through recovery. */
  #strikePoint(member: SimMember): void {
    const { crashPoint, crashLoop } = this.#faults;
    const prng = this.#pointPrng;
    const isRestoring = crashPoint > 0 && member.snapshots.isRestoring(member.life?.groups);
    if (prng.chance(isRestoring ? RESTORING_CHANCE : crashPoint) && !member.points.isArmed) {
      if (isRestoring || prng.chance(SNAPSHOT_POINT_CHANCE)) member.points.drawSnapshot(prng, isRestoring);
      else member.points.draw(prng);
    }
    if (prng.chance(crashLoop) && member.isUp && !this.#loops.has(member.index)) {
      this.#struck.counts.crashLoop += 1;
      const crashesLeft = prng.range(LOOP_CRASHES_MIN, LOOP_CRASHES_MAX);
      this.#loops.set(member.index, { crashesLeft, crashTick: 0, lives: member.lives });
      this.#struck.crash(member.index, 'crash loop');
    }
    const loop = this.#loops.get(member.index);
    if (loop !== undefined) this.#goRound(member, loop);
  }

  /**
   * Advances a crash loop by one tick. While the member is down, it may arm a crash for the next recovery. After a
   * start, it crashes the member at the scheduled tick.
   */
  #goRound(member: SimMember, loop: Loop): void {
    const prng = this.#pointPrng;
    const now = this.#struck.now();
    if (!member.isUp) {
      member.restartTick = Math.min(member.restartTick, now + LOOP_TICKS_MAX);
      if (member.lives === loop.lives && !member.points.isArmed && prng.chance(0.5)) member.points.drawSegment(prng);
    }
    if (member.lives !== loop.lives) {
      loop.lives = member.lives;
      loop.crashesLeft -= 1;
      loop.crashTick = now + prng.range(0, LOOP_TICKS_MAX);
    }
    if (member.isUp && now >= loop.crashTick && loop.crashTick > 0) this.#struck.crash(member.index, 'crash loop');
    if (loop.crashesLeft <= 0) this.#loops.delete(member.index);
  }

  #strikeSpace(member: SimMember): void {
    const { diskFull, diskFullTicks, sluggish, sluggishTicks } = this.#faults;
    if (this.#slowPrng.chance(sluggish)) {
      this.#struck.counts.sluggish += 1;
      member.disk.sluggishUntil = this.#struck.now() + this.#slowPrng.range(1, 2 * sluggishTicks + 2);
      this.#struck.say(`the disk of member ${member.index} is sluggish until ${member.disk.sluggishUntil}`);
    }
    if (!this.#mediumPrng.chance(diskFull)) return;
    this.#struck.counts.diskFull += 1;
    member.disk.fullUntil = this.#struck.now() + this.#mediumPrng.range(1, 2 * diskFullTicks + 2);
    this.#struck.say(`the disk of member ${member.index} is full until ${member.disk.fullUntil}`);
  }

  #strikeSnapshots(): void {
    if (this.#snapshotPrng.chance(this.#faults.snapshotRot)) this.#rotSnapshot(this.#snapshotPrng);
  }

  /**
   * May corrupt a snapshot that is being restored, between two event loop iterations. A peer's snapshot is read one
   * iteration after it was verified, and corruption injected between ticks would almost never hit that window.
   */
  strikeRestore(): void {
    if (this.#faults.snapshotRot === 0) return;
    const { members, now } = this.#struck;
    const member = members.find(({ life, snapshots }) => life !== undefined && snapshots.isRestoring(life.groups));
    if (member === undefined) return;
    const prng = this.#snapshotPrng.fork(`restore ${now()}`);
    if (prng.chance(RESTORE_ROT_CHANCE)) this.#rotSnapshot(prng, member);
  }

  /**
   * Corrupts a member's newest snapshot. Only one disk is damaged at a time, because data lost on two may be
   * unrecoverable.
   */
  #rotSnapshot(prng: Prng, aim?: SimMember): void {
    const { members, counts, mayForget, say } = this.#struck;
    if (!mayForget() || members.some(isUnsound)) return;
    const member = aim ?? prng.pick(members);
    if (!member.snapshots.rot(prng, member.life?.groups)) return;
    counts.snapshotRot += 1;
    say(`the newest snapshot of member ${member.index} rots`);
  }

  /** May corrupt data, misdirect a write or wipe the disk of one member. */
  #strikeMedium(): void {
    const { members, crash, mayForget } = this.#struck;
    const prng = this.#mediumPrng;
    const rots = prng.chance(this.#faults.bitRot);
    const strays = prng.chance(this.#faults.misdirect);
    const wipes = prng.chance(this.#faults.wipe);
    if (!rots && !strays && !wipes) return;
    if (!mayForget() || members.some(isUnsound)) return;
    const member = prng.pick(members);
    if (member.isOut) return;
    const isNoticedAtOnce = prng.chance(0.7);
    if (wipes) this.#wipe(member, prng);
    else if (strays) member.misdirect();
    else if (member.rot(prng, prng.chance(this.#faults.idleRot)))
      this.#struck.say(`the disk of member ${member.index} rots`);
    if (isNoticedAtOnce && !strays && member.isForgetful) crash(member.index, 'its medium fails');
  }

  #wipe(member: SimMember, prng: Prng): void {
    const { counts, crash, say } = this.#struck;
    crash(member.index, 'its directory is lost');
    const mayRejoin = prng.chance(0.6);
    member.wipe(mayRejoin);
    if (mayRejoin) counts.wipedDirectory += 1;
    else counts.refusedDirectory += 1;
    say(`member ${member.index} lost its directory and ${mayRejoin ? 'may rejoin' : 'stays out'}`);
  }

  /** Injects client faults, such as a wrong route, resent requests and delayed requests. */
  #strikeClients(): void {
    const { members, clients, counts, now, restartClient } = this.#struck;
    const { misroute, transfer, resend, hold, holdTicks } = this.#faults;
    const prng = this.#clientPrng;
    if (this.#prng.chance(misroute) && clients.every(({ home }) => home < 0)) {
      counts.misroute += 1;
      const member = prng.pick(members);
      const client = prng.pick(clients);
      const serial = member.life?.groups[client.group]?.driver.replica.state.leadershipSerial ?? 0;
      client.believe(member.index, serial, now() + prng.range(0, holdTicks + 2));
    }
    if (this.#deathPrng.chance(this.#faults.clientDeath)) restartClient(this.#deathPrng.pick(clients));
    this.#poison();
    if (this.#withdrawalPrng.chance(this.#faults.withdrawal)) this.#withdrawalPrng.pick(clients).withdraw();
    if (prng.chance(resend)) counts.resend += prng.pick(clients).sendAgain();
    if (prng.chance(hold)) prng.pick(clients).hold(now() + prng.range(1, holdTicks + 2));
    if (this.#prng.chance(transfer)) this.#transfer();
  }

  /**
   * Stops one of several groups permanently with a command that its machine cannot apply. The other groups must be
   * unaffected.
   */
  #poison(): void {
    const { clients, say } = this.#struck;
    if (!this.#poisonPrng.chance(this.#faults.poison) || this.#hasPoisoned) return;
    const client = this.#poisonPrng.pick(clients);
    if (clients.every(({ group }) => group === client.group) || !client.poison()) return;
    this.#hasPoisoned = true;
    say(`a client of group ${client.group} sends poison`);
  }

  #transfer(): void {
    const target = this.#prng.pick(this.#struck.members);
    for (const member of this.#struck.members) {
      const to = member.seat.placeOf(target.index);
      if (!member.isRunning || member === target || to < 0) continue;
      for (const { driver, host } of member.life?.groups ?? []) {
        if (!driver.replica.isLeader) continue;
        member.life?.host.group(driver.groupId);
        this.#struck.counts.transfer += 1;
        if (this.#farewellPrng.chance(0.5)) host.leaveWith(farewell(this.#struck.counts.transfer), to);
        else if (this.#farewellPrng.chance(0.4)) host.leave();
        else driver.transfer(to);
      }
    }
  }
}
