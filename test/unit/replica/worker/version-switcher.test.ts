/** The order in which a leader logs the levels of rules. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_06, TERMS_FROM, TRANSACTION_RULES } from '../../../../src/base/rules.ts';
import { VersionSwitcher } from '../../../../src/replica/worker/version-switcher.ts';

const test = suite('replica/worker/version-switcher');

test('a level above that of terms waits for the opening, because a record without a term may be void', () => {
  const stagedBytes = Buffer.alloc(256);
  const proposed: number[] = [];
  const version = { rules: RULES_06 };
  const driver = {
    applier: { version },
    replica: { state: { leadershipSerial: 1, configuration: { epoch: 0 } }, quiescence: { discountProposal() {} } },
    canPropose: () => true,
    propose: () => proposed.push(Number(/"version":(\d+)/.exec(`${stagedBytes}`)?.[1])),
  };
  const log = { stage: () => 0, stagedBytes, stagedWords: new Int32Array(stagedBytes.buffer) };
  const switcher = new VersionSwitcher(driver as never, log as never, {
    agreement: { isAgreed: false, rules: TRANSACTION_RULES },
  });
  const turn = (isOpen: boolean): number[] => {
    switcher.admitsCommands({ tag: 0, open: () => isOpen } as never);
    return proposed.splice(0);
  };
  assert.equal([turn(false), turn(false)], [[TERMS_FROM], []]);
  version.rules = TERMS_FROM;
  assert.equal([turn(false), turn(true), turn(true)], [[], [TRANSACTION_RULES], []]);
});

test.run();
