/** Explains what a membership change is waiting for, in the same words for `changeMembers` and `synod member`. */
import { SynodError } from '../../base/errors.ts';
import { REASONS, type Reason } from './link-reasons.ts';
import type { NodeStatus } from './status.ts';

type View = Pick<NodeStatus, 'members' | 'links'>;

/** A caller recognizes a node's error by this sentence. */
const PENDING = 'The membership change has not finished yet, and continues.';
const ADVICE =
  'Repeat the request, or check synod member list or status().members. A change needs a majority of the voters; ' +
  'without one, see synod recover.';

/** Returns undefined if node `id` is connected, or is the reporting node itself. */
function describeAbsence(id: number, links: View['links']): string | undefined {
  const link = links.find(({ node }) => node === id);
  if (link === undefined || link.state === 'up') return undefined;
  const reason = REASONS[link.reason as Reason]?.text ?? 'it has not answered';
  return `Node ${id} is not connected (${reason}). If its log shows a problem, correct that and restart it with the same directory.`;
}

/** Returns the state of each learner, with a remedy. A text stays the same while its learner merely advances. */
export function describeLearners({ members, links }: View): string[] {
  return members
    .filter(({ isLearning }) => isLearning === true)
    .map(({ id }) => {
      const absence = describeAbsence(id, links);
      return absence === undefined
        ? `Node ${id} is still a learner. If synod member list shows no progress, check its log.`
        : `${absence} To abandon the change, run synod member remove ${id}.`;
    });
}

/** Returns the error for a caller that has stopped waiting for a change that is in the log. */
export function pendingChangeError(view: View): SynodError {
  return new SynodError('ERR_SYNOD_MEMBERS_BUSY', [PENDING, ...describeLearners(view), ADVICE].join(' '));
}

/** Returns the timeout error for a change that is not in the log yet. `members` are the voters that it asks for. */
export function unloggedChangeError({ members, links }: View): SynodError {
  const states = members
    .filter(({ votes }) => !votes)
    .map(({ id }) => describeAbsence(id, links) ?? `Node ${id} is connected, but does not vote yet.`);
  const outcome = 'The request timed out before the membership change was seen to begin.';
  return new SynodError('ERR_SYNOD_MEMBERS_BUSY', [outcome, ...states, ADVICE].join(' '));
}

/** Recognizes a `pendingChangeError`, also after it has crossed the network. */
export function isPendingChange(error: unknown): boolean {
  return error instanceof SynodError && error.message.includes(PENDING);
}
