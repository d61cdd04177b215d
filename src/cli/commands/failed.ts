/** `synod failed` lists, retries and removes the failed timers and messages of a store-backed machine, and the jobs of queues. */
import type { Codec } from '../../api/codecs/codecs.ts';
import type { MachineStatus } from '../../api/status/status.ts';
import { SynodError } from '../../base/errors.ts';
import { plural } from '../../base/plural.ts';
import { printable } from '../../base/printable.ts';
import type { Client } from '../../client/client.ts';
import {
  type FailedMessage,
  type FailedTimer,
  failedMessages,
  failedTimers,
} from '../../machine-calls/failed-messages.ts';
import { joined } from '../../server/monitor/faults.ts';
import { FAILED_ID_BYTES, FAILED_TIMER_ID_BYTE } from '../../wire/kv/message-format.ts';
import { CLIENT_FLAGS, clientOf } from '../args/client-flags.ts';
import type { Command, CommandTable } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_NO, EXIT_OK, EXIT_RETRY, EXIT_USAGE, REQUEST_EXITS } from '../args/exit-codes.ts';
import { type Call, FlagError, type FlagSetting, type FlagValues, oneOf } from '../args/flags.ts';
import { lineOfValue, showingCodec } from '../args/machine-values.ts';
import { lineOf, printAll } from '../output/lines.ts';
import { jsonOf } from '../output/node-view.ts';
import { type FailedJob, failedJobs, JOB_ID } from './failed-jobs.ts';
import { connect } from './keys.ts';

type Kind = 'timers' | 'messages' | 'jobs';
type Action = 'retry' | 'remove';
type Entry = FailedTimer<unknown> | FailedMessage<unknown> | FailedJob;
type Failures = Record<Action, (id: string) => Promise<boolean>> & { list(): AsyncIterable<Entry> };

const KINDS: readonly Kind[] = ['timers', 'messages', 'jobs'];
/** The text output shows only these digits of an id, because the routing key after them may be hard to type. */
const SHORT_ID_LENGTH = 2 * FAILED_ID_BYTES;
const ID = new RegExp(`^[0-9a-f]{${SHORT_ID_LENGTH}}(:.|$)`, 's');
const CALLS_AT_ONCE = 256;
const DONE: Readonly<Record<Action, string>> = { retry: 'retried', remove: 'removed' };

const ONLY_FLAG: FlagSetting = { name: 'only', default: undefined, ...oneOf(KINDS), doc: 'leave out the other kinds' };

const LIST: Command = {
  summary: 'Prints the failed timers and messages of your machine, and the failed jobs of all queues.',
  details: [
    "- A line has the id, 'timer' or 'message', the time and the code of the failure, and the routing key.",
    "- Then it has the timer's name and value, or the message's receiver and command.",
    "- That of a job has the id, 'job', 'failed' or 'repeating', the queue, the group, the error and the value.",
    '- A job is repeating if it holds up its group, and has had ten attempts or more.',
  ],
  examples: ['synod failed list', 'synod failed list --only timers --json'],
  flags: [ONLY_FLAG, ...CLIENT_FLAGS],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY],
  run: runList,
};

function changing(action: Action, summary: string, ...details: string[]): Command {
  return {
    words: '[id]',
    summary,
    details: [
      '- It needs the role write. With --all, it leaves those that fail while it runs, and is safe to repeat.',
      ...details,
    ],
    examples: [`synod failed ${action} --all`, `synod failed ${action} --all --only timers`],
    flags: [{ name: 'all', default: false, allowed: '', doc: `${action} all of them` }, ONLY_FLAG, ...CLIENT_FLAGS],
    exits: [...REQUEST_EXITS, [EXIT_NO, 'no failed timer, message or job has this id']],
    run: (call) => runChange(action, call),
  };
}

export const FAILED: CommandTable = {
  list: { summary: 'list the failed timers, messages and jobs', load: async () => LIST },
  retry: {
    summary: 'run one or all of them again',
    load: async () => changing('retry', 'Makes a failed timer or a job due again, or sends a failed message again.'),
  },
  remove: {
    summary: 'delete one or all of them',
    load: async () =>
      changing(
        'remove',
        'Deletes a failed timer, message or job, and undoes nothing.',
        '- With --all, it deletes jobs only if you add --only jobs.',
      ),
  },
};

/** Returns a codec that shows the machine's values, or undefined if the cluster can have only failed jobs. */
async function codecOf(values: FlagValues): Promise<Codec<unknown> | undefined> {
  const { machine } = await jsonOf<{ machine?: MachineStatus }>(await clientOf(values), '/status');
  if (machine?.kind === 'store') return showingCodec(machine.codec);
  if ((values['only'] ?? 'jobs') === 'jobs') return undefined;
  throw new SynodError('ERR_SYNOD_CONFIG', "Only a machine with state: 'store' keeps failed timers and messages.");
}

/** Returns the kinds that the flags select. */
function select(client: Client, codec: Codec<unknown> | undefined, { only }: FlagValues): [Kind, Failures][] {
  const all: [Kind, Failures][] = [['jobs', failedJobs(client)]];
  if (codec !== undefined)
    all.unshift(['timers', failedTimers(client, codec)], ['messages', failedMessages(client, codec)]);
  return all.filter(([kind]) => (only ?? kind) === kind);
}

async function runList({ values }: Call): Promise<number> {
  const codec = await codecOf(values);
  await using client = await connect(values);
  for (const [, failures] of select(client, codec, values))
    await printAll(failures.list(), (entry) => lineOfEntry(values, entry));
  return EXIT_OK;
}

function lineOfEntry(values: FlagValues, entry: Entry): string {
  if ('queue' in entry) {
    const { id, state, queue, group = '', error, value } = entry;
    return lineOf(values, () => ({ kind: 'job', ...entry }), [
      id,
      'job',
      state,
      queue,
      group,
      error,
      lineOfValue(value),
    ]);
  }
  const isTimer = 'name' in entry;
  const kind = isTimer ? 'timer' : 'message';
  const [at, ...rest] = isTimer
    ? [entry.failedAt, entry.key, entry.name, lineOfValue(entry.value)]
    : [entry.refusedAt, entry.from, entry.to, lineOfValue(entry.command)];
  const columns = [entry.id.slice(0, SHORT_ID_LENGTH), kind, at.toISOString(), `${entry.error.code}`, ...rest];
  return lineOf(values, () => ({ kind, ...entry }), columns);
}

async function runChange(action: Action, { values, words: [id] }: Call): Promise<number> {
  if ((id === undefined) !== (values['all'] === true))
    throw new FlagError('[id]', 'give either an id from synod failed list, or --all');
  if (id !== undefined && !ID.test(id) && !JOB_ID.test(id))
    throw new FlagError('[id]', `expected an id from synod failed list, got '${printable(id.slice(0, 100))}'`);
  const codec = await codecOf(values);
  await using client = await connect(values);
  const counts = { timers: 0, messages: 0, jobs: 0 };
  for (const [kind, failures] of select(client, codec, values))
    if (kind === 'jobs' && action === 'remove' && id === undefined && values['only'] === undefined)
      await warnOfKept(failures);
    else if (id === undefined) counts[kind] = await changeAll(failures, action);
    else if (kind === kindOfId(id)) counts[kind] = Number(await changeOne(failures, action, id));
  const isAbsent = id !== undefined && KINDS.every((kind) => counts[kind] === 0);
  if (values['json'] === true) console.log(JSON.stringify({ [DONE[action]]: counts }));
  else if (isAbsent)
    console.error(
      'synod: no failed timer, message or job has this id, or the job is running. synod failed list shows the ids.',
    );
  else console.log(`${DONE[action]} ${joined(KINDS.map((kind) => plural(counts[kind], kind.slice(0, -1))))}`);
  return isAbsent ? EXIT_NO : EXIT_OK;
}

/** A queue's failed jobs are often kept as a record, so a cleanup of timers and messages must not delete them. */
async function warnOfKept(jobs: Failures): Promise<void> {
  for await (const _ of jobs.list()) return console.error('synod: the jobs stay. Add --only jobs to delete them.');
}

async function changeAll(failures: Failures, action: Action): Promise<number> {
  let count = 0;
  const ids: string[] = [];
  for await (const { id } of failures.list())
    if (ids.push(id) === CALLS_AT_ONCE) count += await changeSome(failures[action], ids.splice(0));
  return count + (await changeSome(failures[action], ids));
}

/** The client sends its calls in order, so the retried messages of a key keep theirs. */
async function changeSome(change: (id: string) => Promise<boolean>, ids: readonly string[]): Promise<number> {
  return (await Promise.all(ids.map(change))).filter(Boolean).length;
}

function kindOfId(id: string): Kind {
  if (JOB_ID.test(id)) return 'jobs';
  return Number.parseInt(id.slice(0, 2), 16) === FAILED_TIMER_ID_BYTE ? 'timers' : 'messages';
}

/** A short id does not name its shard, so it is looked up in the list. */
async function changeOne(failures: Failures, action: Action, id: string): Promise<boolean> {
  if (id.length > SHORT_ID_LENGTH || JOB_ID.test(id)) return failures[action](id);
  for await (const entry of failures.list()) if (entry.id.startsWith(id)) return failures[action](entry.id);
  return false;
}
