/**
 * Freezes the names that pass between an engine and a machine of another release. The compiler accepts a rename on both
 * sides, and a run across releases misses most of them, because an absent member only switches its feature off.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { listFiles } from './source-file.ts';

const ADVICE =
  'See "Machines of another release" in CONTRIBUTING.md. Only add names here, and members only if optional.';

/** The members of each interface, including those of its nested object types. */
const MEMBERS: Readonly<Record<string, string>> = {
  HostedMachine:
    'apply applyBatch? useLatestStore useOneClock? beginRun? endRun? preload? preloadElapse? postpone? window? user store setCalendar',
  HostedCommand: 'calendarMs? allowsRequests? rules takesSteps? steps? fullness?',
  HostedReply: 'digestedLength? writesDigest? isRetryable?',
  HostedOptions: 'shards?',
  HostedBatch: 'rules',
  HostedStore:
    'storeBytes storeColdBytes? storeHeldBytes storeHistoryBytes storeKeys storeRecords countStuckGroups isGroupCountBehind takeEarliestDate extraPuts writtenBytes imageBytesMax trackChanges changes ageHistory historyDueMs',
  WorkTimer: 'stride charge',
  HostedIndexes:
    'all isBuilding progress isBusy historyBytes restores reset checkReads? noteWrites noteKvCommand takeCause follow collect step setSuspended',
  HostedIndex: 'name state entries count bytes failures unsortable isIncomplete isCounted lacksRoom',
  UserMachine:
    'declared plainState messages indexes usesCalendar latestLevel hasTimers failedCommand isCatchingUp awaitsTimers readsTime setOrigin beginBatch migrateInSteps beforeFinalSnapshot',
  MessageSource:
    'outbox sent pending oldestMs targets oldestMsTo firstPending collect failed lost orphaned restores useRules delaysTimers nextAdmission resumeInSteps',
  Migration: 'fromVersion version isUnused slot logTimeMs calendarMs rules',
  Migrated: 'digest',
  PlainState: 'mustBeExact keepsOnlyData loss prepareImage fingerprint',
  Fingerprint: 'hash cost',
  OwnMachine: 'restoreInSteps? attachStore? attachTimers? fire? isDistinctFromKv? checkQueries?',
  StoredTimer: 'route name value',
  TimerChange: 'delayMs isDate',
};
const SYMBOLS =
  'KeepAlive deterministicSources encodedData jsonRules kinds onRunning origin persistent queryDetails refusal temporalRules unreplicated urgent workerMachine';

const FILES = ['hosted-machine.ts', 'hosting/adapt-machine.ts', 'timers.ts'].map((path) => `src/machine/${path}`);
/** This one never leaves the engine. */
const INTERNAL = 'AdaptedMachine';

const test = suite('architecture/machine-contract');
const ROOT = fileURLToPath(new URL('../../../', import.meta.url));
const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const namesIn = (text: string, pattern: RegExp): string[] => Array.from(text.matchAll(pattern), ([, name]) => name);

test('the interfaces between an engine and a machine keep their members', () => {
  const code = FILES.map(read).join('\n');
  const found = [...code.matchAll(/^export interface (\w+)([\s\S]*?)^\}/gm)]
    .filter(([, name]) => name !== INTERNAL)
    .map(([, name, body]) => [name, namesIn(body, /(?:^ +|readonly )(\w+\??)[:(]/gm).sort()]);
  const frozen = Object.entries(MEMBERS).map(([name, members]) => [name, members.split(' ').sort()]);
  assert.equal(Object.fromEntries(found), Object.fromEntries(frozen), ADVICE);
});

test('the symbols that releases share keep their names', () => {
  const sources = listFiles(ROOT, 'src').filter((path) => path.endsWith('.ts'));
  const found = sources.flatMap((path) => namesIn(read(path), /Symbol\.for\('synod\.(\w+)'\)/g));
  assert.equal([...new Set(found)].sort(), SYMBOLS.split(' '), ADVICE);
});

test.run();
