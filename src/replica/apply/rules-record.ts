/**
 * The JSON that raises a shard's rules (base/rules), in a switch record or in the head of an image. It has the
 * form of a machine's identity, with a kind that no machine has. A reader that does not know such records therefore
 * stops at it and prints its name, instead of applying what follows by the wrong rules.
 */
import { SynodError } from '../../base/errors.ts';
import { LATEST_RULES, releaseOf } from '../../base/rules.ts';

export interface RulesRecord {
  kind: 'rules';
  name: string;
  /** The level, plus 1 with transactions. */
  version: number;
  /** In a switch record, the id for a history that has none yet (history-identity.ts). */
  historyId?: number | undefined;
}

export function rulesRecord(rules: number): RulesRecord {
  return { kind: 'rules', name: `Synod ${releaseOf(rules)} or later`, version: rules };
}

/** Throws ERR_SYNOD_DIRECTORY_MISMATCH if this release cannot apply the record's rules. */
export function rulesOfRecord({ name, version }: RulesRecord): number {
  if (version <= LATEST_RULES) return version;
  throw new SynodError('ERR_SYNOD_DIRECTORY_MISMATCH', `The shard needs ${name}. Upgrade this node.`);
}
