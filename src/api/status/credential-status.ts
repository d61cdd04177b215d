/** The state of the files by which a node authenticates: its TLS files and its access rules. */

export const EXPIRING_PARTS = ['certificate', 'authority', 'revocation list'] as const;
export type ExpiringPart = (typeof EXPIRING_PARTS)[number];

export interface Expiry {
  part: ExpiringPart;
  /** In milliseconds since 1970. */
  at: number;
}

export interface CredentialStatus {
  /** The earliest end of any certificate or revocation list that is in use. */
  expiry: Expiry | undefined;
  /** The paths of the files that cannot be read or used. */
  unusableFiles: readonly string[];
}

export function earliestExpiry(expiries: readonly (Expiry | undefined)[]): Expiry | undefined {
  return expiries.reduce(
    (first, one) => (one !== undefined && (first === undefined || one.at < first.at) ? one : first),
    undefined,
  );
}

/** Combines the states of several users of the files, each of which loads them by itself. */
export function combineStatuses(statuses: readonly (CredentialStatus | undefined)[]): CredentialStatus {
  return {
    expiry: earliestExpiry(statuses.map((status) => status?.expiry)),
    unusableFiles: [...new Set(statuses.flatMap((status) => status?.unusableFiles ?? []))],
  };
}
