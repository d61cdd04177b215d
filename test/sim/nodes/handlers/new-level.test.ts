/**
 * Nodes cross the level of 0.15 while clients send the commands whose results it changes (support/changed-commands). Until
 * the end, one shard has a single command, and others are never written.
 *
 *   all but one upgraded ─▶ events ─▶ one event that upgrades the last ─▶ events
 *   ═══════════ old rules ═══════════                                  ═ new rules ═
 */
import { isDeepStrictEqual } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_15 } from '../../../../src/base/rules.ts';
import { kv, type Node } from '../../../../src/index.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { changedCommandsOf, type Habit, keysOf } from '../../../support/changed-commands.ts';
import { effort } from '../../../support/effort.ts';
import type { Form } from '../../../support/habits-13.ts';
import { expectToPass } from '../harness/expect.ts';
import { type Host, Killed } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { callAt, code, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';

const test = suite('sim nodes: the level of 0.15');

type Event = 'crash' | 'version switch' | 'resharding';

const VERSIONS = [1, 2, 3, 4];
const THINK_MS = 400;
const SHARDS = 4;
const [TTL_MS, OUTAGE_MS] = [15_000, 20_000];
/** These errors leave the outcome open, so the client repeats the command. */
const UNANSWERED = /^ERR_SYNOD_(TIMEOUT|OUTCOME_UNKNOWN|NO_LEADER|CLOSED|UPGRADING)$/;

const urlOf = (form: Form, version: number, isEarlier: boolean): string =>
  new URL(
    `../machines/habits-machine.js?form=${form}&version=${version}${isEarlier ? '&earlier' : ''}`,
    import.meta.url,
  ).href;

const eventsOf = (form: Form): Event[] =>
  form === 'plain' ? ['crash', 'version switch'] : ['crash', 'version switch', 'resharding'];

/** A command, and the code of its error, or else 'ok' and its reply. */
interface Answer {
  habit: Habit;
  id: string;
  result: { code: string; reply?: unknown };
}

class Crossing {
  readonly #operator: Operator;
  readonly #form: Form;
  readonly #upgraded = new Set<Host>();
  readonly #answers: Answer[] = [];
  readonly #habits: Habit[];
  #version = 1;
  #sent = 0;

  constructor(operator: Operator, form: Form) {
    this.#operator = operator;
    this.#form = form;
    this.#habits = changedCommandsOf(form);
  }

  async play(crossing: Event): Promise<void> {
    const operator = this.#operator;
    const hosts = await startVoters(operator, 3);
    // From here on, a stopped shard or a differing state fails the run.
    for (const host of hosts) host.isFaulty = false;
    const [last, ...others] = operator.shuffled(hosts);
    // The load does not reach this key's shard.
    const lone = this.#keysOfShards().find((key) => !keysOf(this.#form).some((used) => this.#shareShard(used, key)));
    await this.#propose({ type: 'count' }, undefined, lone);
    await this.#underLoad(async () => {
      for (const host of others) {
        this.#upgraded.add(host);
        await this.#restart(host);
      }
      await this.#disturb();
    });
    for (const { habit, result } of this.#answers) assert.is(result.code, habit[1], JSON.stringify(habit));
    await this.#audit();

    await this.#underLoad(async () => {
      this.#upgraded.add(last);
      if (crossing === 'crash') {
        await this.#restart(last, false);
        await operator.idle(1500);
      }
      await this.#cause(crossing);
      await operator.until('every shard has the level', () =>
        hosts.every(({ node }) => (node?.rollout?.rules.applied ?? 0) >= RULES_15),
      );
    });

    const crossedAt = this.#answers.length;
    await this.#underLoad(() => this.#disturb());
    for (const { habit, result } of this.#answers.slice(crossedAt))
      assert.is(result.code, habit[2], JSON.stringify(habit));
    await this.#audit();
    assert.equal(await this.#propose({ type: 'count' }, 'lone', lone), { code: 'ok', reply: 2 });
    await this.#useEveryShard();
  }

  get #node(): Node {
    return this.#operator.members[0].node as Node;
  }

  #shareShard(one: string, other: string): boolean {
    return this.#node.shardOf(one) === this.#node.shardOf(other);
  }

  #keysOfShards(): string[] {
    const keys = seedsFrom(1, 100).map((n) => (this.#form === 'partitioned' ? `{${n}}key` : `key ${n}`));
    return [...new Map(keys.map((key) => [this.#node.shardOf(key), key])).values()];
  }

  /** The first write of many shards has a time to live, which must count an outage whatever came before. */
  async #useEveryShard(): Promise<void> {
    const operator = this.#operator;
    const [host] = operator.members;
    const isPlain = this.#form === 'plain';
    const keys = this.#keysOfShards();
    const put = (key: string): Promise<unknown> =>
      isPlain
        ? host.execute(() => kv(this.#node).put(key, 'code', { ttlMs: TTL_MS }))
        : this.#propose({ type: 'put', name: 'code', value: 'code', ttlMs: TTL_MS }, 'code', key);
    const get = async (key: string): Promise<unknown> =>
      isPlain
        ? (await host.execute(() => kv(this.#node).get(key)))?.value
        : ((await callAt(host, 'read', key, null)) as { code?: string }).code;
    await Promise.all(keys.map(put));
    assert.equal([...new Set(await Promise.all(keys.map(get)))], ['code']);
    for (const member of operator.members) member.kill(true);
    await operator.around.world.sleep(OUTAGE_MS);
    await operator.start(operator.members);
    await operator.ready();
    assert.equal([...new Set(await Promise.all(keys.map(get)))], [undefined]);
  }

  /** Sends commands until `work` has ended, and then each once more. */
  async #underLoad(work: () => Promise<void>): Promise<void> {
    const operator = this.#operator;
    let isOver = false;
    const send = async (habit: Habit): Promise<void> => {
      const id = `${++this.#sent}`;
      this.#answers.push({ habit, id, result: await this.#propose(habit[0], id) });
    };
    const load = async (): Promise<void> => {
      for (; !isOver; await operator.idle(THINK_MS)) await send(operator.prng.pick(this.#habits));
    };
    await Promise.all([load(), work().then(() => (isOver = true))]);
    for (const habit of this.#habits) await send(habit);
  }

  /** Repeats a command at random nodes until one answers it. */
  async #propose(command: object, id?: string, key = keysOf(this.#form)[0]): Promise<Answer['result']> {
    const { members, prng, around } = this.#operator;
    for (; ; await around.world.sleep(THINK_MS)) {
      const host = prng.pick(members);
      if (host.node === undefined) continue;
      const outcome = await callAt(host, 'propose', key, command, id === undefined ? {} : { id });
      if (!(outcome instanceof Error)) return { code: 'ok', reply: outcome };
      if (!(outcome instanceof Killed || UNANSWERED.test(`${code(outcome)}`))) return { code: `${code(outcome)}` };
    }
  }

  /** Requires that every id still has its first result, and that all nodes have the same state. */
  async #audit(): Promise<void> {
    const operator = this.#operator;
    const repeated = await Promise.all(this.#answers.map(({ habit, id }) => this.#propose(habit[0], id)));
    assert.equal(
      repeated,
      this.#answers.map(({ result }) => result),
    );
    for (const key of keysOf(this.#form))
      await operator.until(`all nodes have the same state at ${key}`, async () => {
        const states = await Promise.all(operator.members.map((host) => callAt(host, 'read', key, null)));
        return states.every((state) => !(state instanceof Error) && isDeepStrictEqual(state, states[0]));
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
    const shards = members[0].node?.status().shards.length === SHARDS ? SHARDS + 1 : SHARDS;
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

const FORMS: Form[] = ['sharded', 'structured', 'partitioned', 'plain'];
const STORIES = effort<[Form, Event][]>(
  [
    ['partitioned', 'resharding'],
    ['plain', 'crash'],
  ],
  FORMS.flatMap((form) => eventsOf(form).map((event): [Form, Event] => [form, event])),
);

for (const [at, [form, event]] of STORIES.entries())
  test(`a ${form} machine keeps its results when the new rules begin with a ${event}`, async () => {
    for (const version of VERSIONS)
      for (const isEarlier of [true, false]) await loadHostedMachine(urlOf(form, version, isEarlier));
    const settings = { machine: urlOf(form, 1, true), shards: SHARDS };
    const script = (operator: Operator): Promise<void> => new Crossing(operator, form).play(event);
    await expectToPass(seedsFrom(1 + 2 * at, effort(1, 2)), script, settings);
  });

test.run();
