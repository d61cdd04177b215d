/** A lock that one holder has at a time, or many readers and no writer. */
import { SynodError } from '../../base/errors.ts';
import { checkOptions } from '../store/check-options.ts';
import type { Host } from '../store/kv-calls.ts';
import type { HoldOptions, Lock } from '../store/types.ts';
import { recipeStore } from './namespace.ts';
import { enter } from './wait-queue.ts';

export interface LockOptions extends Partial<HoldOptions> {
  mode?: 'exclusive' | 'shared';
}

/** Waits in line for a lock that one holder has at a time, or, as 'shared', many readers and no writer. It renews itself while held. */
export function lock(host: Host, name: string, options?: LockOptions & { ifAvailable?: false }): Promise<Lock>;
/** Undefined where somebody else has it. */
export function lock(
  host: Host,
  name: string,
  options: LockOptions & { ifAvailable: boolean },
): Promise<Lock | undefined>;
export async function lock(
  host: Host,
  name: string,
  options: LockOptions & { ifAvailable?: boolean } = {},
): Promise<Lock | undefined> {
  checkOptions('lock', options);
  const { mode = 'exclusive' } = options;
  if (mode !== 'exclusive' && mode !== 'shared')
    throw new SynodError('ERR_SYNOD_CONFIG', `mode is 'exclusive' or 'shared', not ${mode}.`);
  return enter(recipeStore(host, 'lock', name), { mode }, options);
}
