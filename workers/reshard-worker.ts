/** The entry point of the thread that builds the shards of another count, or migrates a backup (resharding/build/builder-thread.ts). */
import { type MigrationTask, migrateImage } from '../src/backup/migrated-image.ts';
import { type HandedOverRestore, stageHandedOver } from '../src/backup/restore-stage.ts';
import { type BuilderTask, serveTask } from '../src/resharding/build/builder-thread.ts';
import { type GenerationTask, writeGeneration } from '../src/resharding/build/generation-writer.ts';

export const build = (task: BuilderTask<GenerationTask>): Promise<void> => serveTask(task, writeGeneration);

export const migrate = (task: BuilderTask<MigrationTask>): Promise<void> => serveTask(task, migrateImage);

export const restore = (task: BuilderTask<HandedOverRestore>): Promise<void> => serveTask(task, stageHandedOver);
