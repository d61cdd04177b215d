/** Mistakes in going back to a time, in keeping the files for that, and in the copies of a snapshot. */
import { type Mutation, m } from './mutation.ts';

const [HISTORY, STEPS, ENDS] = ['backup/shard-history', 'backup/clock-steps', 'coordinator/log-ends'];
const DATES = ['unit/backup/shard-history'];
const NOTES = ['unit/coordinator/log-ends'];
const MOMENTS = ['sim/nodes/recovery/exact-moments'];
const CUTS = ['faults/resharding/rewind-files'];
const CLAIMS = ['unit/storage/rewind/keeper'];
const COPIES = ['unit/replica/snapshot/outgrown'];

export const REWIND_MUTATIONS: readonly Mutation[] = [
  m('backup/earlier-state', '.completeMs < timeMs', '.completeMs < -1', 'until: a lagging shard passes', MOMENTS),
  m('backup/earlier-state', 'found.findIndex(Boolean)', '-1', 'until: an ambiguous time passes', MOMENTS),
  m('coordinator/peers', 'await this.#logEnds.renew(HAND_OVER_MS);', '', 'until: a closed node is refused', MOMENTS),
  m(HISTORY, 'return isChosen && ', 'return ', 'until: a vote counts as a write', DATES),
  m(HISTORY, 'slot <= end ? atMs : 0', 'atMs', 'until: a note counts without its slots', DATES),
  m(STEPS, ' || after.isMeasured', '', 'until: a step forward goes unnoticed', DATES),
  m(STEPS, '(stepMs < 0 || after.isMeasured)', 'true', 'until: an outage counts as a step', DATES),
  m(ENDS, 'end >= 0 && end <= stored', 'end >= 0', "log ends: a peer's further votes are ignored", NOTES),
  m(ENDS, 'voters.length >> 1', '(voters.length - 1) >> 1', 'log ends: half of the voters suffice', NOTES),
  m('storage/rewind/generation', 'if (existsSync(folder))', 'if (false)', 'rewind: a cut undoes a move', CUTS),
  m('storage/rewind/keeper', 'file.at > this.#syncedSegment', 'false', 'rewind: a segment is reused too soon', CUTS),
  m('storage/rewind/retention', 'version === 0 && ', '', 'rewind: a period counts without its first segment', CLAIMS),
  m('replica/snapshot/manager', 'this.#options.meter?.limitCopies();', '', 'snapshot: deletes copy everything', COPIES),
  m('replica/snapshot/writer', 'this.onOutgrown();', ';', 'snapshot: an outgrown one is not taken again', COPIES),
];
