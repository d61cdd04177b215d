/**
 * The entry point `synod/recipes`.
 *
 * @module synod/recipes
 */

export type { Host } from '../../store/kv-calls.ts';
export { barrier } from '../../store/recipes/barrier.ts';
export { type Election, election, type Leader } from '../../store/recipes/election.ts';
export { type LiveConfig, liveConfig } from '../../store/recipes/live-config.ts';
export { type LockOptions, lock } from '../../store/recipes/lock.ts';
export { type Queue, type QueueOptions, queue } from '../../store/recipes/queue.ts';
export type { TakenJob } from '../../store/recipes/queue-workers.ts';
export { type RateLimiter, rateLimiter } from '../../store/recipes/rate-limiter.ts';
export { type ScheduledRun, type ScheduleOptions, schedule } from '../../store/recipes/schedule.ts';
export type { WaitingJob } from '../../store/recipes/waiting-jobs.ts';
export type { Held, HoldOptions, Lock } from '../../store/types.ts';
