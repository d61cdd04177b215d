/**
 * Tells a worker's supervision that the thread is inside a user's `migrate`. That call may take any time, and a worker
 * that was terminated for its silence would only begin it again.
 */
export const longCall = { onChange: (_isRunning: boolean): void => {} };
