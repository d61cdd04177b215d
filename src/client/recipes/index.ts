/**
 * The entry point `synod/recipes`.
 *
 * @module synod/recipes
 */

export type { Host } from '../store/kv-calls.ts';
export type { Held, HoldOptions, Lock } from '../store/types.ts';
export { barrier } from './barrier.ts';
export { type Election, election, type Leader } from './election.ts';
export { type LiveConfig, liveConfig } from './live-config.ts';
export { type LockOptions, lock } from './lock.ts';
export { type Queue, type QueueOptions, queue } from './queue.ts';
export type { TakenJob } from './queue-workers.ts';
export { type RateLimiter, rateLimiter } from './rate-limiter.ts';
export { type ScheduledRun, type ScheduleOptions, schedule } from './schedule.ts';
