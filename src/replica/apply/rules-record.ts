/**
 * The JSON that raises a shard's level of rules (base/rules), in a switch record or in the head of an image. It has the
 * form of a machine's identity, with a kind that no machine has. Release 0.6 therefore stops at it and prints its name,
 * instead of applying what follows by the wrong rules.
 */
import { SynodError } from '../../base/errors.ts';
import { LATEST_RULES, releaseOf } from '../../base/rules.ts';

export interface RulesRecord {
  kind: 'rules';
  name: string;
  /** The level. */
  version: number;
}

export function rulesRecord(level: number): RulesRecord {
  return { kind: 'rules', name: `Synod ${releaseOf(level)} or later`, version: level };
}

/** Returns the record's level. Throws ERR_SYNOD_DIRECTORY_MISMATCH if this release cannot apply it. */
export function levelOf({ name, version }: RulesRecord): number {
  if (version <= LATEST_RULES) return version;
  throw new SynodError('ERR_SYNOD_DIRECTORY_MISMATCH', `The shard needs ${name}. Upgrade this node.`);
}
