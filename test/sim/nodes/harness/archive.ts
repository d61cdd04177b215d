/**
 * Gives a simulated cluster an archive, and judges the store after each change. A process that is killed leaves the store
 * in one of those states, so that covers a kill at every call.
 *
 *   objects     only the process that began a run writes into it, and no object changes
 *   log         each object follows its predecessor, and each slot has a value that a member has applied
 *   bases       a head names only a base and log objects that are stored
 *   retention   no object leaves while a run that reaches into the retention builds on it, and heads go first
 */
import { zstdDecompressSync } from 'node:zlib';
import type { ArchiveStatus } from '../../../../src/api/status/status.ts';
import { baseName, type LogHead, logName, type RunHead } from '../../../../src/archive/format.ts';
import { type ArchivedBackupOptions, backupArchived } from '../../../../src/archive/reader.ts';
import { writeBackup } from '../../../../src/backup/writer.ts';
import { align } from '../../../../src/base/bits.ts';
import { bytesOfValue, commandBytes } from '../../../../src/paxos/message.ts';
import { SharedVolume, VOLUME } from '../system/shared-volume.ts';
import type { Process } from '../system/world.ts';
import type { Host } from './host.ts';
import type { Operator } from './operator.ts';
import { ReplicaOracle } from './replicas.ts';

export const ARCHIVE = `${VOLUME}/archive`;

interface KnownRun {
  head: RunHead;
  owner: Process;
  /** The progress after each number of log objects. */
  progress: RunHead['progress'][];
}

function decode<Head>(stored: Buffer): { head: Head; data: Buffer } {
  const bytes = zstdDecompressSync(stored);
  const end = 8 + bytes.readUint32LE(0);
  return { head: JSON.parse(bytes.toString('utf8', 8, end)), data: bytes.subarray(align(end, 8)) };
}

export class SimArchive {
  readonly volume: SharedVolume;
  /** The names of the objects that were stored, and of those that were deleted, in order. */
  readonly stored: string[] = [];
  readonly deleted: string[] = [];
  /** Is called after the checks of each change. */
  onChange = (): void => {};
  readonly #operator: Operator;
  readonly #runs = new Map<string, KnownRun>();
  /** The parts of bases that their own writer has given up. */
  readonly #dropped = new Set<string>();

  /** Nodes get the setting from their next start on. */
  constructor(operator: Operator, archiveMs?: number) {
    const { world, settings } = operator.around;
    this.#operator = operator;
    this.volume = new SharedVolume(world);
    world.volume = this.volume;
    Object.assign(settings, { archive: ARCHIVE }, archiveMs !== undefined && { archiveMs });
    const watch = (path: string, check: (name: string) => string | undefined): void => {
      if (!path.startsWith(`${ARCHIVE}/`) || path.endsWith('.tmp')) return;
      const name = path.slice(ARCHIVE.length + 1);
      const violation = check(name);
      if (violation !== undefined) world.fail(`in the archive, ${name} ${violation}`);
      this.onChange();
    };
    this.volume.onStore = (path, bytes) => watch(path, (name) => this.#checkStored(name, bytes));
    this.volume.onDelete = (path) => watch(path, (name) => this.#checkDeleted(name));
    if (ReplicaOracle.current !== undefined) ReplicaOracle.current.applied = new Set();
  }

  get bases(): number {
    return this.stored.filter((name) => name.endsWith('/base/000000000')).length;
  }

  /** False from a change of the writer's code until the base after it. No single release may replay that log. */
  get hasOneCode(): boolean {
    const run = this.writer()?.host.node?.coordinator.archiver?.note.run ?? '';
    return Boolean(this.#runs.get(run)?.head.base?.code);
  }

  /** The moment that the last log object confirms. An idle writer calls later ones safe too, without storing that. */
  get confirmedMs(): number {
    const last = this.stored.findLast((name) => name.includes('/log/')) ?? '';
    return this.#runs.get(last.split('/')[0])?.progress.at(-1)?.completeMs ?? 0;
  }

  has(name: string): boolean {
    return this.volume.disk.find(`${ARCHIVE}/${name}`) !== undefined;
  }

  /** Returns the member that writes the archive, with its status. */
  writer(hosts: readonly Host[] = this.#operator.members): (ArchiveStatus & { host: Host }) | undefined {
    return hosts
      .flatMap((host) => {
        const status = host.node?.status().archive;
        return status?.isWriter === true ? [{ ...status, host }] : [];
      })
      .at(0);
  }

  /** Waits until a writer states that the archive has every write from before this call. Returns that writer. */
  async secured(hosts?: readonly Host[]): Promise<Host> {
    const fromMs = Date.now();
    await this.#operator.until(
      'the archive is up to date',
      () => Date.now() - (this.writer(hosts)?.lagMs ?? Number.POSITIVE_INFINITY) > fromMs,
    );
    return this.writer(hosts)?.host as Host;
  }

  /** Writes a backup to the disk of `host`, which is down. Returns the moment that it states. */
  backUp(host: Host, options: ArchivedBackupOptions = {}, location = ARCHIVE): Promise<number> {
    return host.tool(async () => {
      let momentMs = 0;
      const onMoment = (timeMs: number): void => {
        momentMs = timeMs;
      };
      await writeBackup(backupArchived(location, { ...options, onMoment }), host.paths.backup);
      return momentMs;
    });
  }

  #checkStored(name: string, bytes: Buffer): string | undefined {
    const [run, folder, number] = name.split('/');
    const owner = this.#operator.around.world.current.process;
    if (this.has(name)) return this.volume.bytesOf(`${ARCHIVE}/${name}`).equals(bytes) ? undefined : 'has changed';
    this.stored.push(name);
    if (folder === 'head') {
      const { head } = decode<RunHead>(bytes);
      this.#operator.around.trace(
        `  node ${owner.host} begins run ${run}${head.base ? ` on the base of ${head.base.run}` : ''}`,
      );
      this.#runs.set(run, { head, owner, progress: [head.progress] });
      return this.#checkHead(head);
    }
    const known = this.#runs.get(run);
    if (known?.owner !== owner) return 'is not written by the process that began its run';
    return folder === 'log' ? this.#checkLog(known, Number(number), bytes) : undefined;
  }

  #checkHead({ base, previous, progress }: RunHead): string | undefined {
    // A deposed writer may name what its successor has deleted since.
    const names = Array.from({ length: base?.parts ?? 0 }, (_, part) => baseName(base?.run as string, part));
    if (previous !== undefined && previous.count > 0) names.push(logName(previous.run, previous.count - 1));
    const early = names.find((name) => !this.stored.includes(name) || this.#dropped.has(name));
    if (early !== undefined) return `names ${early}, which is not stored`;
    if (previous?.isContinued !== true) return undefined;
    const before = this.#runs.get(previous.run)?.progress[previous.count];
    return `${before?.ends}` === `${progress.ends}` ? undefined : `begins at ${progress.ends}, not at ${before?.ends}`;
  }

  #checkLog({ progress }: KnownRun, number: number, bytes: Buffer): string | undefined {
    const { head, data } = decode<LogHead>(bytes);
    if (number !== progress.length - 1) return 'is stored before its predecessor';
    const ends = [...progress[number].ends];
    const applied = ReplicaOracle.current?.applied;
    let at = 0;
    for (const { shard, first, end } of head.parts) {
      if (first !== ends[shard]) return `continues shard ${shard} at slot ${first}, not at ${ends[shard]}`;
      for (let slot = first; slot < end; slot++) {
        const lengthWord = data.readInt32LE(at);
        const value = data.toString('latin1', at + 8, at + 8 + commandBytes(lengthWord));
        if (applied?.has(`${shard} ${slot} ${value}`) === false)
          return `has a value in slot ${slot} of shard ${shard} that nobody has applied`;
        at += 8 + align(bytesOfValue(lengthWord), 8);
        this.#operator.tally('archived slots');
      }
      ends[shard] = end;
    }
    progress.push(head.progress);
    return `${ends}` === `${head.progress.ends}` ? undefined : `states the ends ${head.progress.ends}, not ${ends}`;
  }

  #checkDeleted(name: string): string | undefined {
    const [run, folder] = name.split('/');
    const { world } = this.#operator.around;
    this.deleted.push(name);
    this.#operator.tally('deleted objects');
    const isNamed = this.#runs.values().some(({ head }) => head.base?.run === run);
    if (folder === 'base' && !isNamed && this.#runs.get(run)?.owner === world.current.process) {
      this.#dropped.add(name);
      return undefined;
    }
    if (folder !== 'head') return this.has(`${run}/head`) ? 'is deleted before its head' : undefined;
    const nowMs = Date.now() - (world.skewsMs.get(world.current.process.host) ?? 0);
    for (const { head, progress } of this.#runs.values()) {
      const isRetained = (progress.at(-1)?.completeMs ?? 0) > nowMs - head.keepMs;
      const isStored = head.run === run || this.has(`${head.run}/head`);
      if (isRetained && isStored && this.#buildsOn(head, run)) return `is deleted, although ${head.run} is retained`;
    }
    return undefined;
  }

  #buildsOn(last: RunHead, name: string): boolean {
    const { base } = last;
    let head = last;
    while (base !== undefined && ![name, base.run].includes(head.run) && head.previous?.isContinued === true)
      head = this.#runs.get(head.previous.run)?.head as RunHead;
    return head.run === name || base?.run === name;
  }
}
