/**
 * `synod member` lists and changes the members of a running cluster.
 *
 *   GET /status ─▶ apply one change to its members ─▶ POST /members ─▶ poll /status until the change is complete
 */

import { setTimeout as delay } from 'node:timers/promises';
import { describeLearners, isPendingChange, pendingChangeError } from '../../api/status/pending-change.ts';
import type { MemberStatus, NodeStatus } from '../../api/status/status.ts';
import { SynodError } from '../../base/errors.ts';
import { plural } from '../../base/plural.ts';
import type { HttpClient } from '../../client/http-client.ts';
import { checkMembers, formatMember, type Member } from '../../config/index.ts';
import { evenWarning, FIRST_EPOCH } from '../../paxos/member-set.ts';
import { CLIENT_FLAGS, clientOf } from '../args/client-flags.ts';
import type { Command, CommandTable } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_OK, EXIT_RETRY, EXIT_UNKNOWN, EXIT_USAGE } from '../args/exit-codes.ts';
import { type Call, FlagError, type FlagSetting, integerIn } from '../args/flags.ts';

const EXITS = [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY, EXIT_UNKNOWN];
const NOTHING = new Uint8Array(0);
const POLL_MS = 200;
/** How long a change waits for a new node to start listening. */
const NEW_NODE_MS = 10_000;
const MS_PER_S = 1000;
const WAIT_S_MAX = 86_400;
const WAIT_S_DEFAULT = 600;

const STANDBY: FlagSetting = {
  name: 'standby',
  default: false,
  allowed: '',
  doc: 'add the node as a non-voting member',
};
const WAIT: FlagSetting = {
  ...{ name: 'wait', default: WAIT_S_DEFAULT, ...integerIn(0, WAIT_S_MAX) },
  doc: 'seconds to wait; the change continues even if this time runs out',
};

interface Change extends Omit<Command, 'run'> {
  /** Returns the members after the change. */
  change(present: Present, words: readonly string[], isStandby: boolean): Present;
  /**
   * Returns true if the membership already reflects this change. The command then sends no request, so repeating it
   * succeeds even against a node that has been removed.
   */
  isMade?(status: NodeStatus, words: readonly string[]): boolean;
}

type Present = readonly MemberStatus[];

const ADD: Change = {
  words: '<id@host:port>',
  summary: 'Adds a node that was started with --join, or turns a standby (a non-voting member) into a voter.',
  details: [
    'The node counts toward majorities once it has caught up. A new node needs an id that this cluster has never used.',
  ],
  examples: ['synod member add 4@10.0.0.4:7101', 'synod member add 5@10.0.0.5:7101 --standby'],
  flags: [STANDBY, WAIT, ...CLIENT_FLAGS],
  exits: EXITS,
  change: (present, [word], isStandby) => {
    const member = memberOf(word);
    return [...present.filter(({ id }) => id !== member.id), { ...member, votes: !isStandby }];
  },
};
const REMOVE: Change = {
  words: '<id>',
  summary: 'Removes a node, whether it is running or not. Its id can never be used again.',
  examples: ['synod member remove 2'],
  flags: [WAIT, ...CLIENT_FLAGS],
  exits: EXITS,
  change: (present, [word]) => present.filter((member) => member !== presentOf(present, word)),
  isMade: (status, [word]) => wasRemoved(status, word),
};
const REPLACE: Change = {
  words: '<id> <id@host:port>',
  summary: 'Removes a node and adds a new one in a single change. Start the new node with --join first.',
  examples: ['synod member replace 2 4@10.0.0.4:7101'],
  flags: [WAIT, ...CLIENT_FLAGS],
  exits: EXITS,
  change: (present, [old, word]) => {
    const gone = presentOf(present, old);
    const member = memberOf(word);
    if (present.some(({ id, votes, isLearning }) => id === member.id && id !== gone.id && votes && !isLearning))
      throw new FlagError('<id@host:port>', `node ${member.id} votes already; use synod member remove ${gone.id}`);
    // Drop any existing entry for the new node. It may already be a non-voting member, or may still be catching up
    // after an interrupted run of this command.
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
      `node ${old} was already removed, and ${formatMember(member)} is not a member; add it with synod member ` + 'add',
    );
  },
};
const LIST: Command = {
  summary: 'Prints the members of the cluster, according to a running node.',
  examples: ['synod member list --json'],
  flags: CLIENT_FLAGS,
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_RETRY],
  run: runList,
};

export const MEMBER: CommandTable = {
  list: { summary: 'list the members', load: async () => LIST },
  add: { summary: 'add a node', load: async () => commandOf(ADD) },
  remove: { summary: 'remove a node', load: async () => commandOf(REMOVE) },
  replace: { summary: 'replace a node with a new one', load: async () => commandOf(REPLACE) },
};

const commandOf = (change: Change): Command => ({ ...change, run: (call) => runChange(change, call) });

async function runList({ values }: Call): Promise<number> {
  printMembers(await statusOf(await clientOf(values)), values['json'] === true);
  return EXIT_OK;
}

async function runChange(command: Change, { values, words }: Call): Promise<number> {
  const client = await clientOf(values);
  const before = await statusOf(client);
  const { members, epoch } = before;
  const isMade = command.isMade?.(before, words) === true;
  // A learner is a new voter that is still catching up, so it stays a voter in the requested membership.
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
  const status = await settled(client, wanted, deadline, failure, values['json'] === true);
  // A change that was pending has now been completed or replaced.
  if (isPendingChange(failure) && status.epoch > epoch) failure = undefined;
  const name = (present: Present): string =>
    present
      .map((member) => `${formatMember(member)} ${member.votes}`)
      .sort()
      .join();
  if (name(status.members) !== name(wanted))
    throw (
      failure ??
      new SynodError(
        'ERR_SYNOD_MEMBERS_BUSY',
        'The members were changed again by another request. Check them with synod member list.',
      )
    );
  printMembers(status, values['json'] === true);
  const warning = evenWarning(status.members.filter(({ votes }) => votes).length);
  if (warning !== undefined) console.error(`synod: ${warning}`);
  return EXIT_OK;
}

/**
 * Sends the membership change. If it is rejected because a new node does not answer, it is retried until `graceEnd`,
 * since that node may still be starting.
 */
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

/**
 * Polls the node's status until no membership change is in progress. `failure` is the error of the change request, if
 * any. It is thrown immediately unless the change may still complete. Meanwhile, each state of a learner is reported
 * once, unless the output is JSON.
 */
async function settled(
  client: HttpClient,
  wanted: Present,
  deadline: number,
  failure: unknown,
  isJson: boolean,
): Promise<NodeStatus> {
  const isOver =
    failure instanceof SynodError && !['ERR_SYNOD_MEMBERS_BUSY', 'ERR_SYNOD_OUTCOME_UNKNOWN'].includes(failure.code);
  if (isOver) throw failure;
  const reported = new Set<string>();
  for (;;) {
    const status = await statusOf(client);
    if (!status.isChanging) return status;
    // The client repeats a pending request at the next node, which refuses it because its own change has begun.
    const hasBegun = status.members.some(({ id, isLearning }) => isLearning && wanted.some((one) => one.id === id));
    if (performance.now() > deadline)
      throw failure === undefined || hasBegun || isPendingChange(failure) ? pendingChangeError(status) : failure;
    for (const text of isJson ? [] : describeLearners(status)) {
      if (!reported.has(text)) console.error(`synod: ${text}`);
      reported.add(text);
    }
    await delay(POLL_MS);
  }
}

async function statusOf(client: HttpClient): Promise<NodeStatus> {
  const status = JSON.parse(Buffer.from(await client.get('/status')).toString()) as Partial<NodeStatus>;
  if (status.members !== undefined) return status as NodeStatus;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'The server at this address reports no members. An in-process cluster has a fixed set of replicas.',
  );
}

function printMembers({ epoch, isChanging, members }: NodeStatus, isJson: boolean): void {
  if (isJson) console.log(JSON.stringify({ epoch, isChanging, members }));
  else {
    for (const member of members) console.log(`${formatMember(member)}${describe(member)}`);
    if (isChanging) console.log('a change is in progress');
  }
}

function describe({ votes, isLearning, shardsArrived, slotsBehind = 0 }: MemberStatus): string {
  const role = isLearning === true ? '  learner (votes once it has caught up)' : votes ? '' : '  standby';
  if (shardsArrived === undefined) return role;
  return `${role}  ${plural(shardsArrived, 'shard')} switched, ${plural(slotsBehind, 'slot')} behind`;
}

function memberOf(word = ''): Member {
  try {
    return checkMembers(word)[0] as Member;
  } catch {
    throw new FlagError('<id@host:port>', `expected a member such as 4@10.0.0.4:7101, got '${word}'`);
  }
}

function wasRemoved({ removed = [] }: NodeStatus, word = ''): boolean {
  return removed.map(String).includes(word);
}

/**
 * Handles `synod member replace` for a node that is named as its own replacement at its current address. If the
 * membership has changed before, the command may be the retry of an address change, so it only warns. Otherwise it
 * throws, because the operator may be trying to repair a lost disk this way.
 */
function wasMoved({ epoch }: NodeStatus, { id }: Member): true {
  const advice =
    `Node ${id} is already a member at that address, and cannot replace itself. If it lost its disk, start it ` +
    `with --join and an unused id, then run: synod member replace ${id} <new id@host:port>. Or, with three or ` +
    `more voters, start it as node ${id} with --lost-replicas rejoin. Nothing was changed.`;
  if (epoch === FIRST_EPOCH) throw new SynodError('ERR_SYNOD_MEMBERS', advice);
  console.error(`synod: ${advice}`);
  return true;
}

function presentOf(present: Present, word = ''): Present[number] {
  const found = present.find(({ id }) => String(id) === word);
  if (found !== undefined) return found;
  throw new FlagError('<id>', `'${word}' is not a member; the members are ${present.map(({ id }) => id).join(', ')}`);
}
