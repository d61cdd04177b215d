/** The entry point of a group worker. The build replaces this file with its bundle. */
export { preload, run } from '../src/replica/worker/task.ts';
