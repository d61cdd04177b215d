/**
 * Finds a node's cluster before the node's workers start. A new node waits until it has been added to the cluster,
 * because only then is its member index known.
 *
 *   probe the members ─▶ create the directory ─▶ answer probes and poll ─▶ a set names this node ─▶ open
 *
 * A node that was down during a membership change may know none of the current members. If its settings list members
 * that its data directory does not know, the node probes those members first.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import { PROBE_MS_MAX } from '../../base/limits.ts';
import { checkMembers, formatMember, type NodeConfig } from '../../config/index.ts';
import { firstMembers, type MemberEntry, type MemberSet } from '../../paxos/member-set.ts';
import { loadNative } from '../../platform/addon/binding.ts';
import { directoryState } from '../../storage/datadir/directory-state.ts';
import { ExcludedMembers } from '../../storage/datadir/excluded-members.ts';
import type { Exclusion } from '../../storage/datadir/exclusion.ts';
import type { JoinedCluster } from '../../storage/datadir/node-metadata.ts';
import { MEMBERS_TO_REJOIN, type OpenedNodeDirectory } from '../../storage/datadir/node-metadata.ts';
import { isRestored } from '../../storage/datadir/restored-directory.ts';
import { type NodeFile, readNodeFile } from '../../storage/datadir/stored-formats.ts';
import { checkDurability } from '../../storage/wal/open-device.ts';
import { createProber, type NoAnswer, serveProbes } from '../../transport/connection/probe.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';
import { type AboutCluster, hasTrustedSet } from './description.ts';

const ASK_AGAIN_MS = 200;
/**
 * Once one member reports that a joining node has been added, the node waits at most this many further polls for the
 * other responding members to report the same.
 */
const TURNS_MAX = 10;
/** The identity in the probes of a node that has no directory yet. */
const NO_IDENTITY = { clusterId: 0, incarnation: 0 };

type Open = (joined: JoinedCluster | undefined) => OpenedNodeDirectory;

/**
 * Returns the node's directory once its member index is known. Rejects with ERR_SYNOD_UNREACHABLE if no member answers
 * in time, and with ERR_SYNOD_MEMBERS if the id cannot be used.
 */
export async function joinCluster(
  config: NodeConfig,
  material: TlsCertificates | undefined,
  open: Open,
): Promise<OpenedNodeDirectory> {
  const stored = config.directory === undefined ? undefined : readNodeFile(config.directory);
  // A node that is still waiting to be added has no stored member set to bring up to date.
  const established = stored === undefined || directoryState(stored) === 'waiting' ? undefined : stored;
  const found =
    stored === undefined
      ? await findCluster(config, material)
      : established && (await findMissedChange(config, material, established));
  const directory = open(found);
  try {
    if (stored !== undefined && found !== undefined) directory.announcedEpoch = found.set.epoch;
    if (stored !== undefined && found !== undefined) directory.noteMembers(found.set, formerOf(stored, found.set));
    else if (found?.isBack === 'member' && directory.isJoined) directory.noteMembers(found.set);
    inheritExclusions(directory, [...(stored?.inheritedExclusions ?? []), ...(found?.exclusions ?? [])]);
    if (directory.state === 'waiting') {
      checkHost(config, directory);
      await waitForPlace(config, material, directory);
    }
    return directory;
  } catch (error) {
    directory.release();
    throw error;
  }
}

/**
 * Stores the lists of excluded members that the peers reported. This must happen before the first link is opened, or
 * this node could connect to a node that the cluster has excluded.
 */
function inheritExclusions({ dataDir, incarnation }: OpenedNodeDirectory, exclusions: readonly Exclusion[]): void {
  if (dataDir !== undefined) new ExcludedMembers(dataDir, incarnation).merge(exclusions);
}

function exclusionsIn(answers: readonly AboutCluster[]): Exclusion[] {
  return answers.filter(({ clusterId }) => clusterId === answers[0].clusterId).flatMap((one) => one.exclusions ?? []);
}

export function storedExclusions({ dataDir, incarnation }: OpenedNodeDirectory): readonly Exclusion[] {
  return dataDir === undefined ? [] : new ExcludedMembers(dataDir, incarnation).shared;
}

/**
 * Gets the cluster's identity for a node that has no `node.json`. Returns undefined if the node neither joins nor
 * rejoins.
 */
export async function findCluster(
  config: NodeConfig,
  material: TlsCertificates | undefined,
): Promise<(AboutCluster & JoinedCluster) | undefined> {
  // A restored or recovered directory is not empty, so the settings for an empty one do not apply.
  if (config.directory !== undefined && isRestored(config.directory)) return undefined;
  if (config.join) return (await awaitMembers(config, material))[0];
  if (config.lostReplicas === 'refuse') return undefined;
  // If this node is the only configured member, there is no peer from which it could rejoin. The caller reports that
  // error when it opens the empty directory.
  if (config.members.length === 1) return undefined;
  const answers = await (config.bootstrap
    ? probeMembers(config, material, NO_IDENTITY)
    : awaitMembers(config, material));
  const lastIncarnation = Math.max(0, ...answers.map(({ seen }) => seen?.[config.id]?.incarnation ?? 0));
  // With both settings, this is a first start unless a member knows this node with another directory.
  if (config.bootstrap && lastIncarnation === 0) return undefined;
  const [about] = answers;
  const { members, removed, epoch } = about.set;
  // A new cluster's first election needs every member's promise, which a member that has lost its state never gives.
  if (config.bootstrap && epoch === 1 && answers.every(({ isForming }) => isForming === true))
    return { ...about, lastIncarnation, isBack: 'founder', repeatsFirstStart: true };
  if (removed.includes(config.id)) throw usedBefore(config.id);
  if (members.filter(({ isVoter }) => isVoter).length < MEMBERS_TO_REJOIN)
    throw new SynodError(
      'ERR_SYNOD_MEMBERS',
      `Node ${config.id} cannot rejoin, because that needs three voters. If the other voters are a majority, use synod member replace. Otherwise run synod recover on a node that has the data.`,
    );
  if (members.every(({ id }) => id !== config.id))
    throw new SynodError(
      'ERR_SYNOD_MEMBERS',
      `Node ${config.id} is not a member of this cluster, so it cannot rejoin. Start it with join: true, then add it.`,
    );
  return { ...about, lastIncarnation, exclusions: exclusionsIn(answers), isBack: epoch > 1 ? 'member' : 'founder' };
}

/**
 * Looks for a membership change that this node missed, by probing the nodes that are in the settings but unknown to the
 * data directory. Returns a response only if it has a later epoch.
 */
async function findMissedChange(
  config: NodeConfig,
  material: TlsCertificates | undefined,
  { clusterId, incarnation, memberIds, members: known }: NodeFile,
): Promise<(AboutCluster & JoinedCluster) | undefined> {
  const ids = known === undefined ? memberIds : [...known.members.map(({ id }) => id), ...known.removed];
  const unknown = config.members.filter(({ id }) => !ids.includes(id));
  // If the directory still records the founding members but the settings list different ones, the node may start only
  // if some member confirms a membership change. In that case probe all configured members, because the newly added
  // members may be down.
  const mayHaveMissedChange = known === undefined && (unknown.length > 0 || config.members.length !== ids.length);
  const members = mayHaveMissedChange ? config.members : unknown;
  const answers = await probeMembers({ ...config, members }, material, { clusterId, incarnation });
  const { shared } = new ExcludedMembers(config.directory as string, incarnation);
  const about = answers.find((answer) => hasTrustedSet(answer, shared));
  return about?.clusterId === clusterId && about.set.epoch > (known?.epoch ?? 1) ? about : undefined;
}

/**
 * Returns the former members whose member indexes have not been reused. A shard that lags in an older epoch may still
 * need those members.
 */
function formerOf({ members, memberIds, addresses = {} }: NodeFile, { members: present }: MemberSet): MemberEntry[] {
  const isNoted = memberIds.every((id) => addresses[id] !== undefined);
  const founders = isNoted ? checkMembers(memberIds.map((id) => `${id}@${addresses[id]}`)) : [];
  return (members ?? firstMembers(founders)).members.filter(({ place }) => present.every((one) => one.place !== place));
}

/**
 * Probes the configured members until at least one responds, and returns the responses. A joining node must learn the
 * cluster's id from a member; only a node that bootstraps a new cluster may derive the id from its settings.
 */
async function awaitMembers(config: NodeConfig, material: TlsCertificates | undefined): Promise<AboutCluster[]> {
  const deadline = performance.now() + config.startTimeoutMs;
  const causes = new Map<number, string>();
  while (performance.now() < deadline) {
    const answers = await probeMembers(config, material, NO_IDENTITY, causes);
    if (answers.length > 0) return answers;
    await delay(ASK_AGAIN_MS);
  }
  const others = config.members
    .filter(({ id }) => id !== config.id)
    .map((member) => `${formatMember(member)}: ${causes.get(member.id) ?? 'it knows no members yet'}`);
  throw new SynodError(
    'ERR_SYNOD_UNREACHABLE',
    `Node ${config.id} cannot ${config.join ? 'join' : 'rejoin'}, because no member answers at ` +
      `${others.join('; ')}. Start one of them, or remove that cause. Nothing was written.`,
  );
}

/** Checks `native` and `durability` ahead of the workers, which start only after the node has been added. */
function checkHost({ native, durability }: NodeConfig, directory: OpenedNodeDirectory): void {
  const { binding } = loadNative(native);
  if (directory.dataDir !== undefined) checkDurability(durability, directory.dataDir, binding);
}

async function waitForPlace(
  config: NodeConfig,
  material: TlsCertificates | undefined,
  directory: OpenedNodeDirectory,
): Promise<void> {
  const { id, shards, insecure, listen, members, logger } = config;
  const { clusterId, incarnation, boots } = directory;
  const self = { clusterId, nodeId: id, incarnation, bootCounter: boots, shards };
  const waiting = await serveProbes(material, insecure, self, listen);
  const own = members.find((member) => member.id === id);
  logger?.info(
    {},
    `waiting to be added to the cluster; run: synod member add ${own === undefined ? id : formatMember(own)}`,
  );
  try {
    for (let turnsLeft = TURNS_MAX; ;) {
      const [newest, ...others] = await probeMembers(config, material, directory);
      if (newest !== undefined && isTaken(newest.set, id, incarnation)) {
        // Wait until all responding members know that this node was added. A member that does not know yet would refuse
        // this node's connection and log a warning.
        const isHeard = others.every(({ set }) => set.epoch === newest.set.epoch);
        if (isHeard || turnsLeft === 0) {
          inheritExclusions(directory, exclusionsIn([newest, ...others]));
          directory.noteMembers(newest.set);
          return;
        }
        turnsLeft -= 1;
      }
      await delay(ASK_AGAIN_MS);
    }
  } finally {
    waiting.close();
  }
}

function isTaken({ members, removed }: MemberSet, id: number, incarnation: number): boolean {
  const entry = members.find((member) => member.id === id);
  if (removed.includes(id) || (entry !== undefined && entry.incarnation !== incarnation)) throw usedBefore(id);
  return entry !== undefined;
}

function usedBefore(id: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_MEMBERS',
    `Node ${id} was a member with another directory. Give this node an id that was never used.`,
  );
}

/**
 * Probes the other members and returns their answers, the latest generation and epoch first. `causes` receives the
 * reason for each failed probe, by node id.
 */
async function probeMembers(
  { id, shards, members, insecure }: NodeConfig,
  material: TlsCertificates | undefined,
  self: { clusterId: number; incarnation: number },
  causes?: Map<number, string>,
): Promise<AboutCluster[]> {
  const probe = createProber(material, insecure, { ...self, nodeId: id, bootCounter: 0, shards });
  const others = members.filter((member) => member.id !== id).map((member) => ({ ...member, nodeId: member.id }));
  const texts = others.map(() => '');
  let timer: NodeJS.Timeout | undefined;
  await new Promise((end) => {
    const probes = others.map(async (member, index) => {
      causes?.delete(member.id);
      const answer = await probe(member, PROBE_MS_MAX).catch(
        (error: NoAnswer) => void causes?.set(member.id, error.message),
      );
      texts[index] = answer?.about ?? '';
      // Once a member has answered, the slow name of another must not hold up the start.
      if (texts[index] !== '') timer ??= setTimeout(end, PROBE_MS_MAX);
    });
    void Promise.allSettled(probes).then(end);
  });
  clearTimeout(timer);
  const reports = texts.filter((text) => text !== '').map((text) => JSON.parse(text) as AboutCluster);
  const generationOf = ({ ancestors = [] }: AboutCluster): number => ancestors.length;
  return reports.sort((a, b) => generationOf(b) - generationOf(a) || b.set.epoch - a.set.epoch);
}
