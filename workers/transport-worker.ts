/** The entry point of a transport worker. The build replaces this file with its bundle. */
export { run } from '../src/transport/worker/task.ts';
