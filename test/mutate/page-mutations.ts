/** Mutations of what the dashboard and the command line tell their readers. */
import { type Mutation, m } from './mutation.ts';

export const PAGE_MUTATIONS: readonly Mutation[] = [
  m(
    'server/monitor/monitor',
    'isRemoved || isExcluded || isCutOff(kind, nodes)',
    'false',
    'monitor: a node that is cut off reports that the shards have no leader',
    ['unit/server/monitor/monitor.test'],
  ),
  m('server/monitor/monitor', 'isHeard || !isNew', '!isNew', 'monitor: a new standby that dies is still joining', [
    'unit/server/monitor/monitor.test',
  ]),
  m('server/monitor/health', '&& !isConfirmed', '&& false', 'monitor: one missing link shows that a node is down', [
    'unit/server/monitor/monitor.test',
  ]),
  m(
    'server/monitor/health',
    'countAway(nodes) > voters - majorityOf(nodes)',
    'countAway(nodes) >= majorityOf(nodes)',
    'monitor: half of the voters are a majority',
    ['unit/server/monitor/monitor.test'],
  ),
  m(
    'server/monitor/monitor',
    'at - since < DOUBT_MS',
    'false',
    'monitor: a paused node records events about its peers',
    ['unit/server/monitor/monitor.test'],
  ),
  m(
    'server/monitor/peer-status',
    'this.#linkChangedMs.get(other.id) ?? linkLostMs',
    'linkLostMs',
    'monitor: the old links of a resumed peer count',
    ['unit/server/monitor/peer-status.test'],
  ),
  m('cli/tune/trial', 'const n = number++;', 'const n = number;', 'tune: every command has the same number', [
    'integration/cli/tune/backup-data.test',
  ]),
  m(
    'cli/args/exit-codes',
    'isOfMachine ? printable : printableLines',
    'printableLines',
    'cli: stored text in a refusal begins a line',
    ['unit/cli/args/exit-codes.test'],
  ),
];
