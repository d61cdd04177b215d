/** The health problems of a member's TLS and access files: those that it cannot use, and what is about to expire. */
import type { ExpiringPart } from '../../api/status/credential-status.ts';
import type { MemberOverview, Problem } from '../../api/status/overview.ts';
import { joined } from './faults.ts';

const DAY_MS = 86_400_000;
const EXPIRY_WARNING_DAYS = 14;

const SUBJECTS: Readonly<Record<ExpiringPart, string>> = {
  certificate: 'the certificate',
  authority: 'an authority',
  'revocation list': 'a revocation list',
};

export function fileProblems({ name, since, state, unusableFiles }: MemberOverview, where: string): Problem[] {
  if (unusableFiles === undefined || state === 'down') return [];
  const what = `${name} cannot use ${joined(unusableFiles)}`;
  const why = 'Its log gives the reason. It keeps what it has loaded before, and tries again every few seconds.';
  return [{ level: 'warn', since, what, why, where, command: 'synod config print' }];
}

export function expiryProblems(member: MemberOverview, where: string, at: number): Problem[] {
  const { name, certificateEnd: end, endingPart = 'certificate' } = member;
  if (end === null || end - at > EXPIRY_WARNING_DAYS * DAY_MS) return [];
  const days = Math.floor((end - at) / DAY_MS);
  const when = end <= at ? 'has expired' : `expires in ${days} ${days === 1 ? 'day' : 'days'}`;
  return [
    {
      level: days < 2 ? 'bad' : 'warn',
      since: end - EXPIRY_WARNING_DAYS * DAY_MS,
      what: `${SUBJECTS[endingPart]} of ${name} ${when}`,
      why: 'Connections that depend on it end with it. Replace the file; it is reloaded automatically.',
      where,
      command: 'synod config print | grep tls',
    },
  ];
}
