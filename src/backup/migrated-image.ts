/**
 * Takes a shard's image to a later version of its machine, as a deployment at the image's own moment would. The only
 * batch is the switch. It has the image's log time and no stamp, so no timer fires and no message is applied.
 */
import { codecConflict, isSameMachine, type MachineIdentity, machineLabel } from '../api/machine-identity.ts';
import { wordsOf } from '../base/chunks.ts';
import { SynodError } from '../base/errors.ts';
import { BorrowedSources, installEnvironment } from '../machine/environment/determinism.ts';
import type { PinnedCode } from '../machine/environment/pinned-code.ts';
import type { HostedMachine } from '../machine/hosted-machine.ts';
import { type GivenMachine, loadHostedMachine } from '../machine/hosting/load.ts';
import { DiskScratchFile, type ScratchFile } from '../platform/scratch-file.ts';
import { Applier, MachineFailure } from '../replica/apply/applier.ts';
import { tagOfTerm, writeBatchHeader } from '../replica/apply/batch-header.ts';
import { machineOfImage } from '../replica/apply/machine-version.ts';
import { SessionTable } from '../replica/apply/session-table.ts';
import { batchBytesOf, writeSwitchBatch } from '../replica/apply/switch-batch.ts';
import { StepRunner } from '../resharding/build/steps.ts';
import { NOT_RESTORED, type RestoreTarget } from '../wire/kv/restore-format.ts';
import { type ReplayScratch, replayPaging } from './replay-pager.ts';
import { ImageSpool, readSpooled, type SpooledChunk } from './spooled-image.ts';

/** The machine with which a caller migrates a backup. */
export interface CallerMachine {
  /** The path or URL of its module. */
  name: string;
  machineOptions: unknown;
  /** The code that the caller's process has opened. */
  code?: PinnedCode | undefined;
  /** A test cluster's machine, which runs only on the calling thread. */
  given?: GivenMachine | undefined;
}

export interface MigrationTask {
  machine: CallerMachine;
  target: RestoreTarget;
  shard: number;
  shards: number;
  /** The slot of the switch, which seeds `Math.random()`. Partitions that are migrated separately need different ones. */
  slot: number;
  /** The date of the image. */
  momentMs: number;
  /** Its head is in memory. */
  image: SpooledChunk[];
  /** The caller's file with the other chunks, or -1. The migrated image replaces them. */
  descriptor: number;
  scratch: ReplayScratch;
}

/** Each of the two images keeps this share of the store's memory. */
export const IMAGE_SHARE = 1 / 8;

/** Returns the chunks of the migrated image. Without `machine.given`, the thread must belong to Synod. */
export async function migrateImage(
  task: MigrationTask,
  onPause: (progress: undefined) => void,
): Promise<SpooledChunk[]> {
  const { name, machineOptions, code, given } = task.machine;
  const { timeZone } = task.target;
  const borrowed = given && new BorrowedSources(timeZone);
  if (borrowed === undefined) installEnvironment(timeZone);
  const beganAsKv = machineOfImage(task.image[0] as Uint8Array)?.beganAsKv;
  const factory = await loadHostedMachine(name, { beganAsKv, machineOptions, code }, given);
  const create = (): HostedMachine => factory({ groupId: task.shard, shards: task.shards, replicaIndex: 0 });
  const machine = borrowed?.lendTo(create) ?? create();
  using paging = replayPaging(task.scratch, machine);
  const applier = new Applier(machine, new SessionTable(), undefined, undefined, paging?.pager);
  checkCode(name, applier.version.code, task.target.machine);
  const steps = migrate(applier, task, new DiskScratchFile(task.scratch.folder, '', task.descriptor));
  try {
    return await new StepRunner(() => onPause(undefined)).run(borrowed ? during(borrowed, steps) : steps);
  } catch (error) {
    if (!(error instanceof MachineFailure)) throw error;
    const text = `A migration threw on the backup's data. Fix the step. ${NOT_RESTORED} ${error.details}`;
    throw new SynodError('ERR_SYNOD_MACHINE_FAILED', text, { cause: error.cause });
  }
}

/** Later code has the earlier steps too, as it does while it is deployed. */
function checkCode(name: string, code: MachineIdentity, running: MachineIdentity): void {
  const otherCodec = codecConflict(code, running) === undefined ? '' : ' with another codec';
  if (isSameMachine(code, running) && otherCodec === '' && code.version >= running.version) return;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `${name} is ${machineLabel(code)}${otherCodec}, but the cluster runs ${machineLabel(running)}. Migrate the backup with the cluster's machine. ${NOT_RESTORED}`,
  );
}

function* migrate(
  applier: Applier,
  { image, descriptor, scratch, target, slot, momentMs }: MigrationTask,
  file: ScratchFile,
): Generator<unknown, SpooledChunk[]> {
  yield* applier.restore(readSpooled(file, image));
  const text = applier.version.switchRecord(momentMs, target.machine.version);
  const batch = new Uint8Array(batchBytesOf(text));
  const words = wordsOf(batch);
  writeSwitchBatch(batch, words, 0, text);
  writeBatchHeader(words, 0, tagOfTerm(applier.term), applier.logTimeMs);
  do yield applier.applyValue(batch, words, 0, batch.length, slot, true);
  while (!applier.isObservable);
  // A file that this thread opens would end with it.
  const spool = new ImageSpool(file, descriptor < 0 ? Number.POSITIVE_INFINITY : IMAGE_SHARE * scratch.memoryBytes);
  for (const chunk of Iterator.from(applier.image())) yield spool.add(chunk);
  return spool.chunks;
}

function* during<Result>(borrowed: BorrowedSources, steps: Generator<unknown, Result>): Generator<void, Result> {
  for (; ; yield) {
    const step = borrowed.during(() => steps.next());
    if (step.done === true) return step.value;
  }
}
