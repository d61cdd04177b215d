/**
 * A replica's state as code outside the core sees it: the same object, with a type that has no writable field, no
 * writable array element and no method that changes it. A new field or method of `ReplicaState` is covered without a
 * change here.
 */
import type { ReplicaState, Timing } from './replica-state.ts';
import type { SlotWindow } from './slot-window.ts';

type Fields<T> = {
  readonly [K in keyof T as T[K] extends CallableFunction ? never : K]: T[K] extends ArrayLike<number>
    ? ArrayLike<number>
    : T[K];
};

export interface WindowView extends Fields<SlotWindow>, Readonly<Pick<SlotWindow, 'contains' | 'index'>> {}

export interface ReplicaView extends Omit<Fields<ReplicaState>, 'window' | 'timing' | 'outbox'> {
  readonly window: WindowView;
  readonly timing: Readonly<Timing>;
}
