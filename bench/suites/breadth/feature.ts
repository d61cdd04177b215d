/** The types of the suite `breadth`. A case is a feature, through one interface, on a small or a large input. */
import type { Host } from '../../../src/index.ts';
import type { Input } from './inputs.ts';
import type { Targets } from './targets.ts';

export type Interface = 'embedded' | 'thread' | 'client' | 'http' | 'redis' | 'process';

/** Synod's load in a case, or the load that it is compared with. */
export interface Side {
  /** Makes call number `n`, and throws if its result is wrong. */
  call(n: number): unknown;
  /** The calls in flight. The default is 1. */
  callers?: number;
  /** The entries that one call handles. The default is 1. */
  entries?: number;
  /** Runs before each call, and is not timed. */
  before?(n: number): unknown;
  /** Returns the CPU time so far in microseconds. The default is that of this process. */
  cpuUs?(): number;
}

/** What a case may use. The functions in `closers` run in reverse order when the case ends. */
export interface Scene {
  input: Input;
  closers: (() => unknown)[];
}

export interface Variants {
  /** The input's differences from the default. */
  small?: Partial<Input>;
  /** The further differences of the large input. Without them, the feature has no large case. */
  large?: Partial<Input>;
}

/** A feature that any handle offers. An embedded handle is compared with the floor, and any other with the embedded one. */
export interface HandleFeature extends Variants {
  hasMachine?: true;
  load(handle: Host, scene: Scene): Side | Promise<Side>;
  floor(handle: Host, scene: Scene): Side | Promise<Side>;
  /** What the floor does, for the table. */
  beside: string;
}

/** A feature with an interface of its own. `sides` returns a string if it cannot run on this host. */
export interface OwnFeature extends Variants {
  sides(targets: Targets, scene: Scene): Promise<[own: Side, other: Side] | string>;
  beside: string;
}

export function check(isRight: unknown): void {
  if (!isRight) throw new Error('A call had a wrong result.');
}

export const range = <Item>(length: number, make: (n: number) => Item): Item[] =>
  Array.from({ length }, (_, n) => make(n));
