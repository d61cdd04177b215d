/**
 * Tells whether a node may answer from its own results, or must first have them confirmed (replica/group/answer-gate).
 * Nodes with equal fingerprints and time zones compute the same. The fingerprint does not cover the packages that the
 * machine imports.
 */
import { createHash } from 'node:crypto';
import { runInNewContext } from 'node:vm';
import { type AnnouncedMachine, differInZone, hasSameOptions } from '../../api/machine-identity.ts';
import type { MachineDescription } from '../../machine/hosting/load.ts';
import type { Likeness } from '../../replica/worker/protocol.ts';

/** The handshake's block has a fixed size. */
const FINGERPRINT_LENGTH = 12;

/** Returns the field of the handshake, which a built-in machine lacks. */
export function announcedFingerprint({ code }: MachineDescription): Pick<AnnouncedMachine, 'fingerprint'> {
  if (code === undefined) return {};
  const contents = Object.values(code.hashes);
  // Equal nodes may keep their files in different places.
  const source = contents.length === 0 ? code.url : [contents, new URL(code.url).search];
  const { locale } = new Intl.NumberFormat().resolvedOptions();
  const { node, icu } = process.versions;
  // A new realm shows what the workers have, even if the application has given this thread a polyfill.
  const missing = runInNewContext('typeof Temporal') === 'undefined' ? ['Temporal'] : [];
  const facts = JSON.stringify([source, code.identity, locale, node, icu, process.arch, ...missing]);
  return { fingerprint: createHash('sha256').update(facts).digest('base64').slice(0, FINGERPRINT_LENGTH) };
}

/**
 * `voters` has the last announcement of each voter, including this node if it votes, or undefined if there has been none.
 * A voter that is down counts as it was. One that was never heard does not matter once a majority is equal.
 */
export function likenessOf(own: AnnouncedMachine, voters: readonly (AnnouncedMachine | undefined)[]): Likeness {
  if (own.fingerprint === undefined) return 'equal';
  const heard = voters.filter((voter) => voter !== undefined);
  const isEqual = (voter: AnnouncedMachine): boolean =>
    voter.fingerprint === own.fingerprint && hasSameOptions(voter, own) && !differInZone(voter, own);
  if (!heard.every(isEqual)) return 'different';
  return 2 * heard.length > voters.length ? 'equal' : 'unknown';
}
