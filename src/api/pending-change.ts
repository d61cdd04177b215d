/** Explains what a membership change is waiting for, in the same words for `changeMembers` and `synod member`. */
import { SynodError } from '../base/errors.ts';
import { REASONS, type Reason } from './link-reasons.ts';
import type { NodeStatus } from './status.ts';

type View = Pick<NodeStatus, 'members' | 'links'>;

/** Nodes of earlier releases begin their error with the same sentence. */
const PENDING = 'The membership change has not finished yet, and continues.';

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

/** Returns the error for a caller that has stopped waiting for its change. */
export function pendingChangeError(view: View): SynodError {
  const advice =
    'Repeat the request, or follow it with synod member list or status().members. A change needs a majority of the ' +
    'voters; without one, see synod recover.';
  return new SynodError('ERR_SYNOD_MEMBERS_BUSY', [PENDING, ...describeLearners(view), advice].join(' '));
}

/** Returns the timeout error for the promotion of the standbys `members`, which is logged only once they have caught up. */
export function unpromotedError({ members, links }: View): SynodError {
  const states = members.map(({ id }) => describeAbsence(id, links) ?? `Node ${id} is still a standby.`);
  return new SynodError(
    'ERR_SYNOD_MEMBERS_BUSY',
    `The membership change has not begun yet. ${states.join(' ')} A standby must catch up before it can vote, so repeat the request then.`,
  );
}

/** Recognizes a `pendingChangeError`, also after it has crossed the network. */
export function isPendingChange(error: unknown): boolean {
  return error instanceof SynodError && error.message.includes(PENDING);
}
