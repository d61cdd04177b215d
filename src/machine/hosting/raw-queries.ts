/** Keeps the bugs in the queries of a raw machine from its callers, as `defineMachine` does for its own. */
import type { StateMachine } from '../../api/state-machine.ts';
import { printable } from '../../base/printable.ts';
import { WarningLimit } from '../../base/warning-limit.ts';
import { describeBug, nextQuery } from '../../wire/bug-replies.ts';
import { isRefusal } from '../definition/refusal.ts';
import { describeError, queryRefusal, standIn } from '../definition/typed-replies.ts';
import { shareBug } from '../environment/bug-channel.ts';
import { deterministicSources } from '../environment/determinism.ts';
import {
  asError,
  BUGS_MAX,
  classOf,
  framesOf,
  HOW_TO_REFUSE,
  isStackOverflow,
  kindOfBug,
} from '../environment/mistakes.ts';

let workerReports: Pick<ReturnType<typeof deterministicSources>, 'warn' | 'noteBug'> | undefined;

/** The worker of a raw machine calls this, because it keeps its globals and so has no sources that could report a bug. */
export function reportRawBugs(warn: (text: string) => void): void {
  workerReports = { warn, noteBug: shareBug };
}

export function hidingBugs(own: StateMachine, shard: number): Pick<StateMachine, 'apply' | 'query'> {
  const sources = workerReports ?? deterministicSources();
  const limit = new WarningLimit(BUGS_MAX);
  return {
    apply: (command, reply) => own.apply(command, reply),
    query(query, reply) {
      try {
        own.query(query, reply);
      } catch (thrown) {
        if (isRefusal(thrown)) throw queryRefusal(thrown);
        const error = asError(thrown);
        const details = printable(describeError(error));
        if (limit.admits(kindOfBug(details), classOf(error)))
          sources.warn?.(
            `In shard ${shard}, query threw what looks like a bug. ${HOW_TO_REFUSE} ${details}${framesOf(error)}`,
          );
        const text = describeBug({ shard, ...nextQuery() }, isStackOverflow(error));
        sources.noteBug?.(text, error);
        throw queryRefusal(standIn(text, error));
      }
    },
  };
}
