/**
 * `synod recover <directory> --force-new-cluster` turns one surviving node into a new cluster after the majority is
 * permanently lost. Without the flag it only reports the node's state.
 */

import { Console } from 'node:console';
import { forceNewCluster, type Recovery } from '../../backup/force-new-cluster.ts';
import { tolerateCallbacks } from '../../backup/replay-process.ts';
import { describeMessageLosses } from '../../capture/message-channels.ts';
import type { Member } from '../../config/index.ts';
import { formatAddress, SETTINGS } from '../../config/index.ts';
import { listOf } from '../../coordinator/availability.ts';
import { timeOf } from '../../storage/datadir/stamp-file.ts';
import { JSON_FLAG, MACHINE_FLAG } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_FAILED, EXIT_NO, EXIT_OK, EXIT_USAGE } from '../args/exit-codes.ts';
import { anyText, type Call, FlagError, integerIn } from '../args/flags.ts';
import { withOutput } from '../output/reserved-output.ts';
import { startOf, withShardProgress } from './restore.ts';

export const RECOVER: Command = {
  words: '[directory]',
  summary: 'Turns a stopped node into a new cluster. Use it only if a majority of the nodes is permanently lost.',
  details: [
    "- Without --force-new-cluster, the command changes nothing, and reports how current the node's data is.",
    '- The command refuses to run if this node and the voting members that still answer form a majority.',
    '- Writes that this node lacks are lost. To keep the writes of other surviving nodes too, pass --with.',
    "- The node's old data is kept in a subfolder named replaced-<time>.",
    "- The numbers of the store's changes (revisions) and of lock holders (fencing tokens) must never repeat.",
    "- Both therefore jump ahead to the current time in microseconds, so the host's clock must be correct.",
  ],
  examples: ['synod recover node-1', 'synod recover node-1 --force-new-cluster'],
  flags: [
    { name: 'forceNewCluster', default: false, allowed: '', doc: 'create the new cluster' },
    {
      name: 'directory',
      default: undefined,
      ...anyText('a path'),
      doc: 'the data directory, if it is not given as an argument',
    },
    {
      name: 'members',
      default: undefined,
      ...anyText('id@host:port, comma-separated; default: the addresses stored in the directory'),
      doc: 'the addresses of the old members',
    },
    {
      ...{ name: 'with', default: undefined, isList: true, ...anyText('paths, comma-separated') },
      doc: 'directories of other stopped survivors; the writes of all are combined',
    },
    {
      ...{ name: 'minRevision', default: undefined, ...integerIn(0, 2 ** 52) },
      doc: "a number above every revision of the old cluster; needed only if this host's clock is behind",
    },
    MACHINE_FLAG,
    JSON_FLAG,
  ],
  exits: [EXIT_OK, EXIT_FAILED, EXIT_USAGE, EXIT_NO],
  run: runRecover,
};

async function runRecover({ values, words }: Call, args: readonly string[]): Promise<number> {
  const directory = words[0] ?? (values['directory'] as string | undefined);
  if (directory === undefined)
    throw new FlagError('<directory>', 'missing argument; run the command with --help for its usage');
  const isForced = values['forceNewCluster'] === true;
  const addresses = addressesOf(values['members'] as string | undefined);
  const machine = values['machine'] as string | undefined;
  const others = (values['with'] as string | undefined)?.split(',');
  const minRevision = values['minRevision'] as number | undefined;
  const isJson = values['json'] === true;
  return await withOutput(isJson, args, async (output) => {
    tolerateCallbacks();
    const recovery = await withShardProgress((onProgress) =>
      forceNewCluster(directory, { addresses, machine, others, minRevision, isTrial: !isForced, onProgress }),
    );
    if (isJson) new Console(output).log(JSON.stringify({ ok: isForced, ...recovery }));
    else for (const line of isForced ? describeRecovery(recovery) : dryRunLines(recovery)) console.log(line);
    return isForced ? EXIT_OK : EXIT_NO;
  });
}

function addressesOf(text: string | undefined): Record<string, string> | undefined {
  if (text === undefined) return undefined;
  const setting = SETTINGS.find(({ name }) => name === 'members');
  const members = setting?.read(text) as readonly Member[] | undefined;
  if (members === undefined) throw new FlagError('--members', `expected id@host:port,…, got '${text.slice(0, 100)}'`);
  return Object.fromEntries(members.map((member) => [member.id, formatAddress(member)]));
}

function dryRunLines(recovery: Recovery): string[] {
  return [
    ...known(recovery),
    '',
    'Nothing was changed. If the other members are permanently lost, add --force-new-cluster to turn this node ' +
      'into a new cluster.',
  ];
}

function describeRecovery(recovery: Recovery): string[] {
  const { directory, machine, node, messageLosses } = recovery;
  const messages = messageLosses === undefined ? [] : [describeMessageLosses(messageLosses)];
  // Any id would start the directory, but the node's certificate fits only its own.
  return [
    ...known(recovery),
    ...messages,
    '',
    `${directory} is a new cluster now. ${startOf(directory, machine, node)}`,
  ];
}

function known({ directory, node, members, survivors, workedMs, shards, damages }: Recovery): string[] {
  return [
    `${directory} is node ${node} of ${members.join(', ')}, and was last active at ${timeOf({ madeMs: workedMs })} or later.`,
    ...shards.map(({ shard, chosen, held, missing, from }) => {
      const more = held > chosen ? `, and ${held - chosen - missing} more that may have been acknowledged` : '';
      return `  shard ${shard}: all slots below ${chosen}${more}${from === undefined ? '' : `, from node ${from}`}`;
    }),
    ...damages.map((text) => `  DAMAGE: ${text}`),
    ...describeLoss(members, survivors),
  ];
}

export function describeLoss(members: readonly number[], survivors: readonly number[]): string[] {
  const absent = members.filter((id) => !survivors.includes(id));
  if (absent.length === 0) return [];
  return [`Writes that only ${listOf('node', absent)} ${absent.length === 1 ? 'holds' : 'hold'} are lost.`];
}
