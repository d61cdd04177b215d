/** Mistakes that show only on a build of Node.js without `Temporal`. */
import { type Mutation, m } from './mutation.ts';

const ZONE = 'machine/environment/time-zone';
const LACKING = ['integration/host/without-temporal'];

export const PORTABILITY_MUTATIONS: readonly Mutation[] = [
  m('api/temporal-classes', 'globalThis.Temporal !== undefined', 'true', 'builds: a value cannot be read', LACKING),
  m('coordinator/rollout/likeness', ', ...missing]', ']', 'builds: unlike nodes count as equal', LACKING),
  m(ZONE, '...given, ', '', 'builds: the polyfill loses the options of a format', LACKING),
  m(ZONE, 'present.zoned(args), newTarget', 'zoned(args), newTarget', "builds: a cluster's zone outlasts it", LACKING),
  m('machine/environment/determinism', ': temporal();', ': undefined;', "builds: Now has the host's zone", LACKING),
];
