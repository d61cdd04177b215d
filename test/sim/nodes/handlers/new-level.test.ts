/**
 * Nodes cross the level of 0.13 while clients send the commands whose results it changes (support/habits).
 *
 *   all but one upgraded ─▶ events ─▶ one event that upgrades the last ─▶ events
 *   ═══════════ old rules ═══════════                                  ═ new rules ═
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { effort } from '../../../support/effort.ts';
import { FORMS, type Form, habitsOf, keysOf } from '../../../support/habits.ts';
import { expectToPass } from '../harness/expect.ts';
import { type Host, Killed } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { callAt, code, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim nodes: the level of 0.13');

type Event = 'crash' | 'version switch' | 'resharding';

const VERSIONS = [1, 2, 3, 4];
const THINK_MS = 400;
/** These errors leave the outcome open, so the client repeats the command. */
const UNANSWERED = /^ERR_SYNOD_(TIMEOUT|OUTCOME_UNKNOWN|NO_LEADER|CLOSED|UPGRADING)$/;

const urlOf = (form: Form, version: number, isEarlier: boolean): string =>
  new URL(
    `../machines/habits-machine.js?form=${form}&version=${version}${isEarlier ? '&earlier' : ''}`,
    import.meta.url,
  ).href;

const eventsOf = (form: Form): Event[] =>
  form === 'sharded' || form === 'partitioned'
    ? ['crash', 'version switch', 'resharding']
    : ['crash', 'version switch'];

/** A command, and the code of its error or else its reply. */
interface Answer {
  type: string;
  id: string;
  result: { code: string } | { reply: unknown };
}

class Crossing {
  readonly #operator: Operator;
  readonly #form: Form;
  readonly #upgraded = new Set<Host>();
  readonly #answers: Answer[] = [];
  /** The commands that succeed under the old rules, and fail under the new ones. */
  readonly #refused: string[];
  /** What the client sends. Under the old rules, `promise` would leave a rejection unhandled in the test's process. */
  readonly #types: string[];
  #version = 1;
  #sent = 0;

  constructor(operator: Operator, form: Form) {
    const { refused, changed } = habitsOf(form);
    this.#operator = operator;
    this.#form = form;
    // The other refused commands would stop the shard of a plain state.
    this.#refused = form === 'plain' ? ['reply'] : refused;
    this.#types = [...new Set([...this.#refused, ...changed])].filter((type) => type !== 'promise');
  }

  async play(crossing: Event): Promise<void> {
    const operator = this.#operator;
    const hosts = await startVoters(operator, 3);
    // From here on, a stopped shard or a differing state fails the run.
    for (const host of hosts) host.isFaulty = false;
    const [last, ...others] = operator.shuffled(hosts);
    await this.#underLoad(async () => {
      for (const host of others) {
        this.#upgraded.add(host);
        await this.#restart(host);
      }
      await this.#disturb();
    });
    for (const { type, result } of this.#answers)
      assert.is('reply' in result, type !== 'bug', `the old rules answer ${type} with ${JSON.stringify(result)}`);
    await this.#audit();

    await this.#underLoad(async () => {
      this.#upgraded.add(last);
      if (crossing === 'crash') {
        await this.#restart(last, false);
        await operator.idle(1500);
      }
      await this.#cause(crossing);
      await operator.until('every shard has the level', () =>
        hosts.every(({ node }) => (node?.rollout?.rules.applied ?? 0) >= RULES_13),
      );
    });

    const crossedAt = this.#answers.length;
    if (this.#refused.includes('promise')) this.#types.push('promise');
    await this.#underLoad(() => this.#disturb());
    for (const { type, result } of this.#answers.slice(crossedAt)) {
      const isRefused = type === 'bug' || this.#refused.includes(type);
      assert.is('code' in result, isRefused, `the new rules answer ${type} with ${JSON.stringify(result)}`);
    }
    await this.#audit();
  }

  /** Sends commands until `work` has ended, and then each type once more. */
  async #underLoad(work: () => Promise<void>): Promise<void> {
    const operator = this.#operator;
    let isOver = false;
    const send = async (type: string): Promise<void> => {
      const id = `${++this.#sent}`;
      this.#answers.push({ type, id, result: await this.#propose(type, id) });
    };
    const load = async (): Promise<void> => {
      for (; !isOver; await operator.idle(THINK_MS)) await send(operator.prng.pick(this.#types));
    };
    await Promise.all([load(), work().then(() => (isOver = true))]);
    for (const type of this.#types) await send(type);
  }

  /** Repeats a command at random nodes until one answers it. */
  async #propose(type: string, id: string): Promise<Answer['result']> {
    const { members, prng, around } = this.#operator;
    for (; ; await around.world.sleep(THINK_MS)) {
      const host = prng.pick(members);
      if (host.node === undefined) continue;
      const outcome = await callAt(host, 'propose', keysOf(this.#form)[0], { type }, { id });
      if (!(outcome instanceof Error)) return { reply: outcome };
      if (!(outcome instanceof Killed || UNANSWERED.test(`${code(outcome)}`))) return { code: `${code(outcome)}` };
    }
  }

  /** Requires that every id still has its first result, and that all nodes have the same state. */
  async #audit(): Promise<void> {
    const operator = this.#operator;
    const repeated = await Promise.all(this.#answers.map(({ type, id }) => this.#propose(type, id)));
    assert.equal(
      repeated,
      this.#answers.map(({ result }) => result),
    );
    for (const key of keysOf(this.#form))
      await operator.until(`all nodes have the same state at ${key}`, async () => {
        const states = await Promise.all(operator.members.map((host) => callAt(host, 'read', key, null)));
        return states.every((state) => typeof state === 'string' && state === states[0]);
      });
  }

  async #disturb(): Promise<void> {
    const events = eventsOf(this.#form);
    while (events.length > 0) await this.#cause(events.splice(this.#operator.prng.range(0, events.length), 1)[0]);
  }

  #cause(event: Event): Promise<void> {
    if (event === 'crash') return this.#crash();
    return event === 'resharding' ? this.#reshard() : this.#switchVersion();
  }

  async #restart(host: Host, waits = true): Promise<void> {
    await this.#operator.stop([host]);
    host.machine = urlOf(this.#form, this.#version, !this.#upgraded.has(host));
    host.start();
    if (waits) await this.#operator.ready([host]);
  }

  /** Cuts the power of one or more nodes, which then replay their logs. */
  async #crash(): Promise<void> {
    const operator = this.#operator;
    const hosts = operator.shuffled(operator.members).slice(operator.prng.range(0, operator.members.length));
    for (const host of hosts) host.kill(true);
    await operator.start(hosts);
    await operator.ready();
  }

  async #switchVersion(): Promise<void> {
    const operator = this.#operator;
    const version = ++this.#version;
    for (const host of operator.shuffled(operator.members)) await this.#restart(host);
    await operator.until(`version ${version} is active`, () =>
      operator.members.every(({ node }) => node?.status().machine?.activeVersion === version),
    );
  }

  async #reshard(): Promise<void> {
    const operator = this.#operator;
    const { members } = operator;
    const shards = members[0].node?.status().shards.length === 2 ? 3 : 2;
    const reshard = operator.prng.pick([true, 'rolling'] as const);
    for (const host of members) host.commandLine = { members: host.commandLine.members, shards, reshard };
    if (reshard === true) await operator.stop(members);
    for (const host of members) await this.#restart(host, reshard === 'rolling' && host !== members.at(-1));
    await operator.until(`all have ${shards} shards`, () =>
      members.every(({ node }) => node?.status().shards.length === shards && node.status().reshard === undefined),
    );
    for (const host of members) host.commandLine = { members: host.commandLine.members, shards };
    await operator.ready();
  }
}

const STORIES = effort<[Form, Event][]>(
  [
    ['partitioned', 'resharding'],
    ['one-shard', 'version switch'],
    ['plain', 'crash'],
  ],
  FORMS.flatMap((form) => eventsOf(form).map((event): [Form, Event] => [form, event])),
);

for (const [at, [form, event]] of STORIES.entries())
  test(`a ${form} machine keeps its results when the new rules begin with a ${event}`, async () => {
    for (const version of VERSIONS)
      for (const isEarlier of [true, false]) await loadHostedMachine(urlOf(form, version, isEarlier));
    const settings = { machine: urlOf(form, 1, true), shards: form === 'one-shard' ? 1 : 2 };
    const script = (operator: Operator): Promise<void> => new Crossing(operator, form).play(event);
    await expectToPass(seedsFrom(1 + 2 * at, effort(1, 2)), script, settings);
  });

test.run();
