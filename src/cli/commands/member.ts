/**
 * `synod member …`: who the members of a cluster are, and changes of them while it goes on.
 *
 *   status of a node ─▶ the members with one change ─▶ POST /members ─▶ asked for its status until they hold
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { MemberStatus, NodeStatus } from '../../api/status.ts';
import { SynodError } from '../../base/errors.ts';
import type { HttpClient } from '../../client/http/http-client.ts';
import { checkMembers, formatMember, type Member } from '../../config/index.ts';
import { evenWarning, FIRST_EPOCH } from '../../paxos/member-set.ts';
import { CLIENT_FLAGS, type CommandHelp, clientOf, commandHelp } from '../args/client-flags.ts';
import { type CommandTable, dispatch } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_RETRY, EXIT_UNKNOWN, EXIT_USAGE } from '../args/exit-codes.ts';
import { FlagError, type FlagSetting, integerIn, parseCall } from '../args/flags.ts';

const EXITS = [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY, EXIT_UNKNOWN];
const NOTHING = new Uint8Array(0);
const POLL_MS = 200;
/** How long a change waits for a new node to start listening. */
const NEW_NODE_MS = 10_000;
const MS_PER_S = 1000;
const WAIT_S_MAX = 86_400;
const WAIT_S_DEFAULT = 600;

const STANDBY: FlagSetting = { name: 'standby', default: false, allowed: '', doc: 'it follows, and does not vote' };
const WAIT: FlagSetting = {
  ...{ name: 'wait', default: WAIT_S_DEFAULT, ...integerIn(0, WAIT_S_MAX) },
  doc: 'seconds until the new members must hold; what was begun goes on after them',
};

interface Change extends CommandHelp {
  words: readonly string[];
  /** The members after it, and those of them that do not vote. */
  change(present: Present, words: readonly string[], isStandby: boolean): Present;
  /** True where it was made before: nothing is asked for then, so that a node that left can answer too. */
  isMade?(status: NodeStatus, words: readonly string[]): boolean;
}

type Present = readonly MemberStatus[];

const ADD: Change = {
  usage: 'synod member add <id@host:port> [flags]',
  summary: 'Takes a node in that was started with --join. Once it has caught up it votes. For a standby: lets it vote.',
  details: ['The id must never have been used in this cluster.'],
  examples: ['synod member add 4@10.0.0.4:7101', 'synod member add 5@10.0.0.5:7101 --standby'],
  flags: [STANDBY, WAIT, ...CLIENT_FLAGS],
  exits: EXITS,
  words: ['id@host:port'],
  change: (present, [word], isStandby) => {
    const member = memberOf(word);
    return [...present.filter(({ id }) => id !== member.id), { ...member, votes: !isStandby }];
  },
};
const REMOVE: Change = {
  usage: 'synod member remove <id> [flags]',
  summary: 'Removes a node, be it up or not. Its id never comes back.',
  examples: ['synod member remove 2'],
  flags: [WAIT, ...CLIENT_FLAGS],
  exits: EXITS,
  words: ['id'],
  change: (present, [word]) => present.filter((member) => member !== presentOf(present, word)),
  isMade: (status, [word]) => wasRemoved(status, word),
};
const REPLACE: Change = {
  usage: 'synod member replace <id> <id@host:port> [flags]',
  summary:
    'Removes a node, and takes another in for it that was started with --join: one change, at the end of which both things hold.',
  examples: ['synod member replace 2 4@10.0.0.4:7101'],
  flags: [WAIT, ...CLIENT_FLAGS],
  exits: EXITS,
  words: ['id', 'id@host:port'],
  change: (present, [old, word]) => {
    const gone = presentOf(present, old);
    const member = memberOf(word);
    if (present.some(({ id, votes, isLearning }) => id === member.id && id !== gone.id && votes && !isLearning))
      throw new FlagError('<id@host:port>', `node ${member.id} votes already; use synod member remove ${gone.id}`);
    // The new node may be a standby, or a learner if this command was interrupted.
    const others = present.filter(({ id }) => id !== gone.id && id !== member.id);
    return [...others, { ...member, votes: gone.votes }];
  },
  isMade: (status, [old, word]) => {
    const member = memberOf(word);
    const isMember = status.members.map(formatMember).includes(formatMember(member));
    if (isMember && String(member.id) === old) return wasMoved(status, member);
    if (!wasRemoved(status, old)) return false;
    if (isMember) return true;
    throw new FlagError(
      '<id>',
      `node ${old} was removed, and ${formatMember(member)} is no member; take a node in with synod member add`,
    );
  },
};
const LIST: CommandHelp = {
  usage: 'synod member list [flags]',
  summary: 'Prints the members of the cluster, as a running node knows them.',
  examples: ['synod member list --json'],
  flags: CLIENT_FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY],
};

const MEMBER_COMMANDS: CommandTable = {
  list: { summary: 'prints the members', load: async () => runList },
  add: { summary: 'takes a new node in', load: async () => (args) => runChange(ADD, args) },
  remove: { summary: 'removes a node', load: async () => (args) => runChange(REMOVE, args) },
  replace: { summary: 'a new node in the place of another', load: async () => (args) => runChange(REPLACE, args) },
};

export async function runMember(args: readonly string[]): Promise<number> {
  return await dispatch('synod member', MEMBER_COMMANDS, args);
}

async function runList(args: readonly string[]): Promise<number> {
  const { values } = parseCall(LIST.flags, args);
  if (values['help'] === true) {
    console.log(commandHelp(LIST));
    return EXIT_OK;
  }
  tell(await statusOf(clientOf(values)), values['json'] === true);
  return EXIT_OK;
}

async function runChange(command: Change, args: readonly string[]): Promise<number> {
  const { values, words } = parseCall(command.flags, args, command.words);
  if (values['help'] === true) {
    console.log(commandHelp(command));
    return EXIT_OK;
  }
  const client = clientOf(values);
  const before = await statusOf(client);
  const { members, epoch } = before;
  const isMade = command.isMade?.(before, words) === true;
  // A learner of the pending change is still meant to vote.
  const intended = members.map((member) => ({ ...member, votes: member.votes || member.isLearning === true }));
  const wanted = isMade ? intended : command.change(intended, words, values['standby'] === true);
  if (wanted.length === 0)
    throw new SynodError(
      'ERR_SYNOD_CONFIG',
      'The last member cannot be removed. Add another one first. Nothing was changed.',
    );
  const standbys = wanted.filter(({ votes }) => !votes).map(({ id }) => id);
  const deadline = performance.now() + Number(values['wait']) * MS_PER_S;
  let failure: unknown;
  try {
    const parameters = { members: wanted.map(formatMember).join(), standbys: standbys.join(), epoch };
    const graceEnd = Math.min(deadline, performance.now() + NEW_NODE_MS);
    if (!isMade) await requestChange(client, parameters, graceEnd);
  } catch (error) {
    failure = error;
  }
  const status = await settled(client, deadline, failure);
  const name = (present: Present): string =>
    present
      .map((member) => `${formatMember(member)} ${member.votes}`)
      .sort()
      .join();
  if (name(status.members) !== name(wanted))
    throw (
      failure ??
      new SynodError('ERR_SYNOD_MEMBERS_BUSY', 'Another change followed this one: look at synod member list.')
    );
  tell(status, values['json'] === true);
  const warning = evenWarning(status.members.filter(({ votes }) => votes).length);
  if (warning !== undefined) console.error(`synod: ${warning}`);
  return EXIT_OK;
}

/** Requests the change. A new node may have been started a moment ago, so it has until `graceEnd` to answer. */
async function requestChange(
  client: HttpClient,
  parameters: Record<string, string | number>,
  graceEnd: number,
): Promise<void> {
  for (let attempt = 0; ; attempt++) {
    try {
      await client.post('/members', { ...parameters, timeout: client.timeoutMs }, NOTHING);
      return;
    } catch (error) {
      const silent = error instanceof SynodError ? /Node \d+ at \S+(?= does not answer)/.exec(error.message) : null;
      if (silent === null || performance.now() > graceEnd) throw error;
      if (attempt === 0) console.error(`synod: ${silent[0]} does not answer yet; waiting for it to start.`);
      await delay(POLL_MS);
    }
  }
}

/** Waits for a change that goes on, though nobody answered the call in time. */
async function settled(client: HttpClient, deadline: number, failure: unknown): Promise<NodeStatus> {
  const isOver =
    failure instanceof SynodError && !['ERR_SYNOD_MEMBERS_BUSY', 'ERR_SYNOD_OUTCOME_UNKNOWN'].includes(failure.code);
  if (isOver) throw failure;
  for (;;) {
    const status = await statusOf(client);
    if (!status.isChanging) return status;
    if (performance.now() > deadline)
      throw failure ?? new SynodError('ERR_SYNOD_MEMBERS_BUSY', 'The change still goes on.');
    await delay(POLL_MS);
  }
}

async function statusOf(client: HttpClient): Promise<NodeStatus> {
  const status = JSON.parse(Buffer.from(await client.get('/status')).toString()) as Partial<NodeStatus>;
  if (status.members !== undefined) return status as NodeStatus;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'What answers there is no node of several: a cluster in one process keeps its replicas.',
  );
}

function tell({ epoch, isChanging, members }: NodeStatus, isJson: boolean): void {
  if (isJson) console.log(JSON.stringify({ epoch, isChanging, members }));
  else {
    for (const member of members) console.log(`${formatMember(member)}${describe(member)}`);
    if (isChanging) console.log('a change is under way');
  }
}

function describe({ votes, isLearning, shardsArrived, slotsBehind }: MemberStatus): string {
  const role = isLearning === true ? '  learns, and votes then' : votes ? '' : '  standby';
  if (shardsArrived === undefined) return role;
  return `${role}  ${shardsArrived} shards have arrived, ${slotsBehind} slots behind`;
}

function memberOf(word = ''): Member {
  try {
    return checkMembers(word)[0] as Member;
  } catch {
    throw new FlagError('<id@host:port>', `'${word}' is no member; write 4@10.0.0.4:7101`);
  }
}

function wasRemoved({ removed = [] }: NodeStatus, word = ''): boolean {
  return removed.map(String).includes(word);
}

/** A node is named as its own replacement. Only after a change can that be a move which is repeated; else its operator may take it for a repair. */
function wasMoved({ epoch }: NodeStatus, { id }: Member): true {
  const advice =
    `Node ${id} is a member at that address already, and cannot replace itself. If it lost its disk, start it with --join and an id that was never used, ` +
    `then: synod member replace ${id} <new id@host:port>. Or, where three or more vote, start it as node ${id} with --lost-replicas rejoin. Nothing was changed.`;
  if (epoch === FIRST_EPOCH) throw new SynodError('ERR_SYNOD_MEMBERS', advice);
  console.error(`synod: ${advice}`);
  return true;
}

function presentOf(present: Present, word = ''): Present[number] {
  const found = present.find(({ id }) => String(id) === word);
  if (found !== undefined) return found;
  throw new FlagError('<id>', `'${word}' is no member; members are ${present.map(({ id }) => id).join(', ')}`);
}
