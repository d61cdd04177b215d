/** The level of rules is replicated state: a record raises it, and images carry it. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isSameMachine } from '../../../../src/api/machine-identity.ts';
import { LATEST_LEVEL, LATEST_RULES, RULES_06, RULES_07, RULES_13 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import {
  encodeHead,
  IMAGE_HEAD_BYTES,
  machineOfImage,
  rulesOfImage,
} from '../../../../src/replica/apply/machine-version.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('replica/apply/rules-record');
const COUNTERS = new Uint8Array(IMAGE_HEAD_BYTES);
const machine = defineMachine({ state: 'store', apply: () => 1, query: () => 1 });

/** Reads the head of an image as release 0.6 does. */
const identityIn = (head: Uint8Array) => JSON.parse(Buffer.from(head.slice(IMAGE_HEAD_BYTES)).toString());

test('the level only rises, and survives a snapshot, also before an added machine is installed', () => {
  for (const beganAsKv of [false, true]) {
    const replica = new AppliedMachine(machine, {}, { kind: 'store', beganAsKv });
    replica.restart(machine);
    assert.is(replica.applier.version.rules, RULES_06);
    for (const level of [RULES_07, RULES_07, RULES_06]) replica.raiseRules(level);
    replica.restart(machine);
    assert.equal([replica.applier.version.rules, replica.applier.version.isInstalled], [RULES_07, !beganAsKv]);
  }
});

test('an image keeps the form of release 0.6 until the level rises, and then names no machine that 0.6 accepts', () => {
  assert.is(encodeHead(COUNTERS, undefined, RULES_06), COUNTERS);
  const replica = new AppliedMachine(machine, {}, { kind: 'store' });
  const stored = identityIn(replica.applier.image().next().value);
  assert.equal(stored, { kind: 'store', version: 0 });
  for (const identity of [stored, undefined]) {
    const head = encodeHead(COUNTERS, identity, RULES_07);
    assert.equal([machineOfImage(head), rulesOfImage(head)], [identity, RULES_07]);
    assert.not.ok(isSameMachine(identityIn(head), identity ?? { kind: 'kv', version: 0 }));
  }
});

test('the level of a later release is refused, in an image and in the log', () => {
  assert.throws(() => rulesOfImage(encodeHead(COUNTERS, undefined, LATEST_RULES + 1)), /Upgrade this node/);
  assert.throws(
    () => new AppliedMachine(machine).raiseRules(LATEST_RULES + 1),
    (error: Error) => /Upgrade this node/.test(String(error.cause)),
  );
});

test('a machine from a package that lacks the level refuses its record and its images', () => {
  const earlier = {
    ...machine,
    createMachine: (options) => Object.assign(machine.createMachine(options), { latestLevel: RULES_13 }),
  } satisfies typeof machine;
  const behind = new AppliedMachine(earlier, {}, { kind: 'store' });
  behind.raiseRules(RULES_13 + 1);
  assert.throws(
    () => behind.raiseRules(LATEST_LEVEL),
    (error: Error) => /the machine imports an earlier release/.test(String(error.cause)),
  );
  const current = new AppliedMachine(machine, {}, { kind: 'store' });
  current.raiseRules(LATEST_LEVEL);
  assert.throws(() => current.restart(earlier), /the machine imports an earlier release/);
});

test.run();
