/**
 * Tells a worker's supervision that the thread is making progress through a machine's work. One iteration of the event
 * loop can apply many thousands of commands, which together may take longer than a worker is allowed to be silent.
 */
export const heartbeat = { beat: (): void => {} };
