/** Gives the simulated groups the latest rules, and checks their log time after every slot (S19). */
import { LATEST_RULES } from '../../src/base/rules.ts';
import { LogTimeChecker } from '../support/log-time-checker.ts';
import { TICK_MS } from './member-clock.ts';
import type { Life } from './member-events.ts';
import type { SimClient } from './sim-client.ts';

export class LogTimeWatch {
  readonly #checkers: LogTimeChecker[];
  readonly #now: () => number;
  /** The tick at which each command was sent, by its value. */
  readonly #sentTicks = new Map<number, number>();

  constructor(groups: number, clients: readonly SimClient[], drift: number, now: () => number) {
    this.#checkers = Array.from({ length: groups }, () => new LogTimeChecker(1 + drift));
    this.#now = now;
    for (const client of clients) client.onWrite = (value) => this.#sentTicks.set(value, now());
  }

  get violation(): string {
    return this.#checkers.find(({ violation }) => violation !== '')?.violation ?? '';
  }

  onRecovered({ host, groups }: Life): void {
    host.agreeOnMachine({ isAgreed: false, rules: LATEST_RULES });
    for (const [group, { machine }] of groups.entries()) {
      const checker = this.#checkers[group];
      machine.onTime = (logTimeMs, value) => {
        const sentTick = value === undefined ? undefined : this.#sentTicks.get(value);
        if (sentTick === undefined) checker.onSlot(logTimeMs, TICK_MS * this.#now());
        else checker.onCommand(logTimeMs, TICK_MS * sentTick);
      };
    }
  }
}
