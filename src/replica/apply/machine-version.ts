/**
 * The active version of a shard's machine, which is replicated state: a switch record changes it at one log position,
 * and the head of an image carries it. A machine that declares no version stays at 0 and leaves neither trace.
 *
 *   switch record   size | TYPE_SWITCH | JSON of a Switch
 *   image head      log time, digest, commands (24 bytes) | JSON of the active name and version
 */
import type { StateMachine } from '../../api/state-machine.ts';
import { SynodError } from '../../base/errors.ts';

export const IMAGE_HEAD_BYTES = 24;

export interface Switch {
  name?: string | undefined;
  version: number;
  /** The machine was just added to kv data, so it has no state to migrate. */
  isInstall?: boolean;
}

const parse = (bytes: Uint8Array): Switch => JSON.parse(new TextDecoder().decode(bytes)) as Switch;

export class MachineVersion {
  readonly #machine: StateMachine;
  /** The name and version of the code in this process. */
  readonly code: Switch;
  #active: Switch = { version: 0 };
  /** Counts the switches applied here, each of which is followed by a snapshot. */
  switches = 0;

  constructor(machine: StateMachine) {
    this.#machine = machine;
    this.code = machine.declared ?? { version: 0 };
  }

  get active(): number {
    return this.#active.version;
  }

  /** Applies a switch record. A repeated one changes nothing. `isUnused`: the shard has applied no command yet. */
  apply(record: Uint8Array, isUnused: boolean): void {
    const { name, version, isInstall = false } = parse(record);
    if (version <= this.active) return;
    this.#check({ name, version });
    this.#machine.migrate?.(this.active, version, isUnused || (isInstall && this.active === 0));
    this.#active = { name, version };
    this.switches += 1;
  }

  /** Appends the active version to an image head. Its length is then odd, which earlier releases refuse to load. */
  extendHead(head: Uint8Array): Uint8Array {
    if (this.active === 0) return head;
    const text = JSON.stringify(this.#active);
    return new Uint8Array(Buffer.concat([head, Buffer.from(Buffer.byteLength(text) % 2 === 0 ? `${text} ` : text)]));
  }

  /** Adopts the version of an image. Throws ERR_SYNOD_DIRECTORY_MISMATCH if this code cannot run it. */
  restore(head: Uint8Array): void {
    const active = head.length > IMAGE_HEAD_BYTES ? parse(head.slice(IMAGE_HEAD_BYTES)) : { version: 0 };
    this.#check(active);
    this.#active = active;
  }

  #check(stored: Switch): void {
    const { code } = this;
    if (stored.version <= code.version && (stored.name === undefined || stored.name === code.name)) return;
    const label = ({ name, version }: Switch): string => `'${name ?? 'unnamed'}' (version ${version})`;
    const local = this.#machine.declared === undefined ? 'the kv machine' : label(code);
    throw new SynodError(
      'ERR_SYNOD_DIRECTORY_MISMATCH',
      `The shard belongs to the machine ${label(stored)}, but this process runs ${local}. Deploy that machine, at that version or a later one.`,
    );
  }
}
