/** The order in which a leader logs the levels of rules. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  LATEST_LEVEL,
  OLDEST_PEER_RULES,
  RULES_06,
  TERMS_FROM,
  TRANSACTION_RULES,
} from '../../../../src/base/rules.ts';
import { VersionSwitcher } from '../../../../src/replica/worker/version-switcher.ts';

const test = suite('replica/worker/version-switcher');

/** `turn` returns the rules that the leader proposes. */
function leaderOf(agreement: { rules: number; epoch?: number }) {
  const stagedBytes = Buffer.alloc(256);
  const proposed: number[] = [];
  const version = { rules: RULES_06 };
  const configuration = { epoch: 0 };
  const driver = {
    applier: { version },
    replica: { state: { leadershipSerial: 1, configuration }, quiescence: { discountProposal() {} } },
    canPropose: () => true,
    propose: () => proposed.push(Number(/"version":(\d+)/.exec(`${stagedBytes}`)?.[1])),
  };
  const log = { stage: () => 0, stagedBytes, stagedWords: new Int32Array(stagedBytes.buffer) };
  const switcher = new VersionSwitcher(driver as never, log as never, {
    agreement: { isAgreed: false, ...agreement },
  });
  const turn = (isOpen: boolean): number[] => {
    switcher.admitsCommands({ tag: 0, open: () => isOpen } as never);
    return proposed.splice(0);
  };
  return { turn, version, configuration };
}

test('a level above that of terms waits for the opening, because a record without a term may be void', () => {
  const { turn, version } = leaderOf({ rules: TRANSACTION_RULES });
  assert.equal([turn(false), turn(false)], [[TERMS_FROM], []]);
  version.rules = TERMS_FROM;
  assert.equal([turn(false), turn(true), turn(true)], [[], [TRANSACTION_RULES], []]);
});

test('a shard that lacks the agreed members gets the rules of every peer at once, and the latest only with them', () => {
  const { turn, version, configuration } = leaderOf({ rules: LATEST_LEVEL, epoch: 1 });
  version.rules = TERMS_FROM;
  assert.equal(turn(true), [OLDEST_PEER_RULES]);
  version.rules = OLDEST_PEER_RULES;
  assert.equal(turn(true), []);
  configuration.epoch = 1;
  assert.equal(turn(true), [LATEST_LEVEL]);
});

test.run();
