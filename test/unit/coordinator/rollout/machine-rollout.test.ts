/** What a node derives from its members' handshakes. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { pathToFileURL } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type AnnouncedMachine, machineConflict } from '../../../../src/api/machine-identity.ts';
import { REASONS } from '../../../../src/api/status/link-reasons.ts';
import { AWAKE_AT_START } from '../../../../src/base/limits.ts';
import {
  LATEST_LEVEL,
  LATEST_RULES,
  RULES_06,
  RULES_07,
  RULES_08,
  RULES_13,
  RULES_14,
  TRANSACTION_RULES,
} from '../../../../src/base/rules.ts';
import { validateOptions } from '../../../../src/config/index.ts';
import { prepareMachine } from '../../../../src/coordinator/rollout/machine-deployment.ts';
import { MachineRollout } from '../../../../src/coordinator/rollout/machine-rollout.ts';
import { RulesAgreement } from '../../../../src/coordinator/rollout/rules-agreement.ts';
import { MachineExchange, ownMachine } from '../../../../src/transport/connection/machine-block.ts';
import { typedProtocol } from '../../../../src/wire/typed-protocol.ts';
import { add, payloadOf } from '../../../support/atomic-bank.ts';
import { codeOf } from '../../../support/code-of.ts';
import { MachineModules } from '../../../support/machine-modules.ts';

const test = suite('coordinator/rollout/machine-rollout');

async function rolloutOf(settings = {}, shards = 1, storedRules = RULES_06, onLatestRules = (): void => {}) {
  const deployment = await prepareMachine({ ...validateOptions({ durability: 'memory' }), ...settings }, true);
  deployment.record();
  deployment.rulesStore = { rules: storedRules };
  const others = [1, 3];
  const ignore = (): void => {};
  const rollout = new MachineRollout(deployment, {
    ...{
      shards,
      localIds: [2],
      others: () => others,
      departing: () => [],
      standbys: () => [],
      epoch: () => 1,
      workers: () => [],
    },
    install: undefined as never,
    ...{ isEmpty: () => false, send: ignore, onLatestRules },
    ...{ stop: ignore, announce: ignore, warn: ignore, reportDivergence: ignore },
  });
  rollout.update();
  return { rollout, others, deployment, setup: deployment.setup, announced: deployment.announced };
}

/** Returns why a node that announces `own` refuses a peer that differs in `fields`, or '' if it accepts it. */
function refusal(own: AnnouncedMachine, fields: object, isEarlierRelease = false): string {
  const exchange = new MachineExchange(ownMachine(own, () => {}));
  const stream = new PassThrough();
  stream.write(JSON.stringify({ ...own, ...fields }).padEnd(640));
  assert.ok(exchange.readAfter({ step: 2, refusal: undefined, machineFlags: 2 }, stream));
  const conflict = exchange.judge({ nodeId: 3, isEarlierRelease });
  return conflict === undefined ? '' : `${REASONS[conflict.reason].text} ${conflict.detail}`;
}

test('a peer that runs 0.14 is refused with the step until its cluster has begun the rules of 0.14', async () => {
  const { announced } = await rolloutOf();
  const between = (own: number, theirs: number): string =>
    refusal({ ...announced, activeRules: own }, { rules: RULES_14 + 1, activeRules: theirs }, true);
  for (const old of [RULES_07, RULES_08, TRANSACTION_RULES, RULES_13])
    for (const text of [between(old, old), between(RULES_06, old), between(old, RULES_06)])
      assert.match(text, /run 0.14 on every member until each logs that they have begun, or stop all members/);
  const accepted = [between(RULES_14, RULES_14), between(RULES_08, RULES_14 + 1), between(RULES_14, RULES_06)];
  assert.equal([...accepted, between(RULES_06, RULES_06)], ['', '', '', '']);
});

test('after a full stop, the nodes of this release accept each other on the data of any release', async () => {
  const { announced } = await rolloutOf();
  for (const activeRules of [RULES_06, RULES_07, RULES_08, TRANSACTION_RULES, RULES_13])
    for (const rules of [RULES_14 + 1, LATEST_RULES]) assert.is(refusal({ ...announced, rules, activeRules }, {}), '');
});

test('the rules of 0.14 apply from the start, even if a member is down or outdated', async () => {
  const first = await prepareMachine(validateOptions({ durability: 'memory' }), true);
  const { rollout, setup, announced } = await rolloutOf();
  rollout.onHandshake(3, { ...announced, rules: RULES_07, activeRules: RULES_07 });
  rollout.onLink(1, false);
  assert.equal([first.setup.agreement.rules, setup.agreement.rules], [RULES_14, RULES_14]);
});

test('an outdated member does not agree to a version switch, although it has the same machine', async () => {
  const isAgreedWith = async (rules: object): Promise<boolean> => {
    const { rollout, setup, announced } = await rolloutOf();
    rollout.onHandshake(1, { ...announced, activeRules: RULES_06 });
    rollout.onHandshake(3, { ...announced, activeRules: RULES_06, ...rules });
    return setup.agreement.isAgreed;
  };
  assert.equal([await isAgreedWith({}), await isAgreedWith({ rules: RULES_07 })], [true, false]);
});

test('an upgraded node reports once that the new rules have begun, and a new or restarted one does not', async () => {
  const reportsFrom = async (storedRules: number): Promise<number[]> => {
    let reports = 0;
    const { rollout } = await rolloutOf({}, 1, storedRules, () => void reports++);
    return [RULES_14, RULES_14 + 1, LATEST_LEVEL, LATEST_RULES].map((rules) => {
      rollout.onRules(0, rules);
      return reports;
    });
  };
  for (const stored of [RULES_08, RULES_14, RULES_14 + 1]) assert.equal(await reportsFrom(stored), [0, 0, 1, 1]);
  for (const stored of [RULES_06, LATEST_LEVEL]) assert.equal(await reportsFrom(stored), [0, 0, 0, 0]);
});

test('a node that joins during an upgrade reports the new rules too', async () => {
  const reportsBeside = async (peerRules: number, storedRules = RULES_06): Promise<number> => {
    let reports = 0;
    const { rollout, announced } = await rolloutOf({}, 1, storedRules, () => void reports++);
    rollout.onHandshake(1, { ...announced, rules: peerRules, activeRules: RULES_14 });
    for (const rules of [LATEST_LEVEL, LATEST_RULES]) rollout.onRules(0, rules);
    return reports;
  };
  assert.is(await reportsBeside(RULES_14 + 1), 1);
  assert.is(await reportsBeside(LATEST_RULES), 0);
  assert.is(await reportsBeside(RULES_14 + 1, LATEST_LEVEL), 0);
});

test('a later release is accepted until it has switched to its own rules', async () => {
  const { rollout, deployment, setup, announced } = await rolloutOf();
  const later = { rules: LATEST_LEVEL + 2, activeRules: LATEST_LEVEL + 2 };
  assert.is(refusal(announced, { rules: later.rules }), '');
  assert.match(refusal(announced, later), /upgrade this node/);
  assert.match(
    refusal({ ...announced, ...later }, { rules: TRANSACTION_RULES, activeRules: RULES_08 }),
    /upgrade that node/,
  );
  rollout.onHandshake(1, { ...announced, ...later });
  assert.equal([setup.agreement.rules, deployment.rulesStore.rules], [RULES_14, RULES_06]);
});

test('a later level is agreed only while all members are connected and support it', () => {
  const latest = RULES_14 + 2;
  const rules = new RulesAgreement(1, latest);
  const after = (step: () => void): number => {
    step();
    return rules.supportedBy([1, 3]);
  };
  const levels = [
    after(() => rules.onHandshake(1, latest)),
    after(() => rules.onHandshake(3, RULES_14)),
    after(() => rules.onLink(1, false)),
    after(() => rules.onHandshake(3, latest + 2)),
    after(() => rules.onLink(1, true)),
  ];
  assert.equal(levels, [RULES_14, RULES_14, RULES_14, RULES_14, latest]);
});

test('a start waits for the record of a level only in the shards that wake at once', async () => {
  const { rollout, announced } = await rolloutOf({}, AWAKE_AT_START + 1);
  for (const id of [1, 3]) rollout.onHandshake(id, announced);
  assert.equal([rollout.isSwitching(AWAKE_AT_START - 1), rollout.isSwitching(AWAKE_AT_START)], [true, false]);
});

test('a node records the level that a local shard or a peer has logged', async () => {
  for (const isLocal of [true, false]) {
    const { rollout, deployment, announced } = await rolloutOf();
    if (isLocal) rollout.onRules(0, RULES_08);
    else rollout.onHandshake(1, { ...announced, activeRules: RULES_08 });
    assert.equal([deployment.rulesStore.rules, rollout.rules.applied], [RULES_08, isLocal ? RULES_08 : RULES_06]);
  }
});

test('a command for an inactive version waits until the switch, its deadline, its abort or the close', async () => {
  using modules = new MachineModules();
  const machine = modules.define('version: 2, init: () => 0, requiredVersion: () => 2, apply() {}, query() {}');
  const command = typedProtocol({}).encodeCommand('key', 1);
  const [{ rollout }, { rollout: closing }] = [await rolloutOf({ machine }), await rolloutOf({ machine })];
  const held = rollout.hold(command, { timeout: 0 }, 1);
  assert.is(await codeOf(rollout.hold(command, undefined, 1) as Promise<void>), 'ERR_SYNOD_UPGRADING');
  assert.is(
    await codeOf(rollout.hold(command, { signal: AbortSignal.abort() }, 0) as Promise<void>),
    'ERR_SYNOD_ABORTED',
  );
  rollout.onActive(0, 2);
  await held;
  assert.is(rollout.hold(command, undefined, 1), undefined);
  const abandoned = closing.hold(command, undefined, 0) as Promise<void>;
  closing.close();
  assert.is(await codeOf(abandoned), 'ERR_SYNOD_CLOSED');
});

test('members agree if they have the same code and options, and a removed member does not count', async () => {
  const { rollout, others, setup, announced } = await rolloutOf();
  rollout.onHandshake(1, announced);
  rollout.onHandshake(3, { ...announced, sortedOptionsHash: 'other' });
  assert.not(setup.agreement.isAgreed);
  others.pop();
  rollout.update();
  assert.ok(setup.agreement.isAgreed);
});

test('peers conflict if their codecs differ, or their time zones while one of them is new', async () => {
  const { announced } = await rolloutOf();
  const conflict = (one: object, other: object) =>
    machineConflict({ ...announced, ...one }, { ...announced, ...other });
  assert.match(conflict({ codec: 'json' }, { codec: 'structured' }) ?? '', 'codec cannot change');
  assert.match(conflict({ timeZone: 'UTC' }, { timeZone: 'Asia/Tokyo', isZoneOpen: true }) ?? '', 'time zones');
  assert.is(conflict({ timeZone: 'UTC' }, { timeZone: 'Asia/Tokyo' }), undefined);
  assert.is(conflict({ codec: 'json', timeZone: 'UTC', isZoneOpen: true }, {}), undefined, 'a raw machine has neither');
});

test('the level of transactions needs the option on every member, and a transaction waits for it', async () => {
  using modules = new MachineModules();
  const machine = modules.define("state: 'store', transactions: true, apply() {}, query() {}");
  const [{ rollout, setup, announced }, without] = [await rolloutOf({ machine }), await rolloutOf()];
  for (const id of [1, 3]) without.rollout.onHandshake(id, { ...without.announced, wants: TRANSACTION_RULES });
  rollout.onHandshake(1, announced);
  rollout.onHandshake(3, { ...announced, wants: undefined });
  assert.equal([setup.agreement.rules, without.setup.agreement.rules], [LATEST_LEVEL, LATEST_LEVEL]);
  const hold = (timeout: number) => rollout.hold(payloadOf(add('ann', 1)), { timeout }, 0);
  const waiting = hold(60_000);
  assert.match(`${await hold(1)?.catch(String)}`, /every member has connected/);
  rollout.onHandshake(3, announced);
  assert.is(setup.agreement.rules, LATEST_RULES);
  rollout.onRules(0, TRANSACTION_RULES);
  await waiting;
  assert.is(hold(1), undefined);
});

test('a transaction keeps its place in call order at a node that enters a cluster with the level', async () => {
  using modules = new MachineModules();
  const machine = modules.define("state: 'store', transactions: true, apply() {}, query() {}");
  const [newcomer, founder] = [await rolloutOf({ machine }), await rolloutOf({ machine, bootstrap: true })];
  const hold = ({ rollout }: typeof founder) => rollout.hold(payloadOf(add('ann', 1)), undefined, 60_000);
  const waiting = hold(founder);
  assert.equal([hold(newcomer), waiting === undefined], [undefined, false]);
  for (const { rollout, announced } of [newcomer, founder])
    rollout.onHandshake(1, { ...announced, activeRules: TRANSACTION_RULES });
  await waiting;
  assert.equal([hold(newcomer), hold(founder)], [undefined, undefined]);
});

test('a node whose machine imports a package without the level neither announces it nor agrees to it', async () => {
  using modules = new MachineModules();
  const current = modules.define("state: 'store', apply() {}, query() {}");
  const machine = join(modules.root, 'earlier.mjs');
  writeFileSync(
    machine,
    `import machine from '${pathToFileURL(current)}';
    const createMachine = (options) => Object.assign(machine.createMachine(options), { latestLevel: ${RULES_14} });
    export default { ...machine, createMachine };`,
  );
  const [earlier, peer] = [await rolloutOf({ machine }), await rolloutOf({ machine: current })];
  for (const id of [1, 3]) earlier.rollout.onHandshake(id, peer.announced);
  peer.rollout.onHandshake(1, peer.announced);
  peer.rollout.onHandshake(3, earlier.announced);
  assert.equal([earlier.setup.agreement.rules, peer.setup.agreement.rules], [RULES_14, RULES_14]);
  assert.match(earlier.deployment.warnings.join(), /imports an earlier release/);
  assert.match(refusal(earlier.announced, { rules: LATEST_RULES, activeRules: LATEST_LEVEL }), /machine imports/);
});

test.run();
