/**
 * The part of the handshake in which nodes name their state machines. Earlier releases ignore the flag in the first
 * hello, so they are never sent a block.
 *
 *   dialer     HELLO 1 (READS_BLOCK) ─▶        HELLO 3 (SENDS_BLOCK) │ block ─▶       also if HELLO 3 refuses the machine,
 *   acceptor          ◀─ HELLO 2 (SENDS_BLOCK) │ block                                so that both sides log both names
 *
 *   block: the JSON of an AnnouncedMachine, padded with spaces to BLOCK_BYTES
 */
import type { Readable } from 'node:stream';
import { type AnnouncedMachine, machineConflict, machineLabel } from '../../api/machine-identity.ts';

const READS_BLOCK = 1;
const SENDS_BLOCK = 2;
const BLOCK_BYTES = 640;

export interface HeardMachine {
  nodeId: number;
  level: number;
  /** Undefined for an earlier release. */
  machine: AnnouncedMachine | undefined;
}

/** Shared by all handshakes of a node. Without `announced`, the node behaves like an earlier release. */
export interface OwnMachine {
  announced: AnnouncedMachine | undefined;
  onHeard(heard: HeardMachine): void;
}

export const ownMachine = (announced: OwnMachine['announced'], onHeard: OwnMachine['onHeard']): OwnMachine => ({
  announced,
  onHeard,
});

/** The fields of a hello that matter here. */
interface HelloFields {
  step: number;
  refusal: string | undefined;
  machineFlags?: number;
}

export class MachineExchange {
  readonly #own: OwnMachine | undefined;
  #theirs: AnnouncedMachine | undefined;
  readonly #block = Buffer.alloc(BLOCK_BYTES);
  #filled = 0;

  constructor(own: OwnMachine | undefined) {
    this.#own = own;
  }

  /** Encodes a hello, followed by this node's block if the peer reads one. */
  encode<Hello extends HelloFields>(
    hello: Hello,
    peer: HelloFields | undefined,
    encodeHello: (hello: Hello) => Uint8Array,
  ): Uint8Array {
    const announced = this.#own?.announced;
    if (announced === undefined) return encodeHello(hello);
    if (hello.step === 1) return encodeHello({ ...hello, machineFlags: READS_BLOCK });
    const isWanted = peer?.machineFlags !== undefined && (hello.refusal ?? 'machine') === 'machine';
    if (!isWanted) return encodeHello(hello);
    const block = Buffer.alloc(BLOCK_BYTES, ' ');
    block.write(JSON.stringify(announced));
    return Buffer.concat([encodeHello({ ...hello, machineFlags: SENDS_BLOCK }), block]);
  }

  /** Reads the block that follows `hello`, if there is one. Returns false while bytes are missing. */
  readAfter(hello: HelloFields | string, stream: Readable): boolean {
    if (typeof hello === 'string' || hello.machineFlags !== SENDS_BLOCK) return true;
    while (this.#filled < BLOCK_BYTES) {
      const chunk = stream.read(BLOCK_BYTES - this.#filled) as Buffer | null;
      if (chunk === null) return false;
      this.#filled += chunk.copy(this.#block, this.#filled);
    }
    this.#theirs = parseBlock(this.#block);
    return true;
  }

  /** Reports the machine of an authenticated peer. Returns why the peer must be refused, if it must. */
  judge({ nodeId, level }: Omit<HeardMachine, 'machine'>): string | undefined {
    const own = this.#own?.announced;
    if (own === undefined) return undefined;
    const theirs = this.#theirs;
    if (theirs === undefined && this.#filled > 0) return `node ${nodeId} sent an unreadable description of its machine`;
    this.#own?.onHeard({ nodeId, level, machine: theirs });
    if (theirs === undefined) {
      if (own.beganAsKv !== true && own.activeVersion === 0) return undefined;
      return `node ${nodeId} runs an earlier release of Synod, which cannot switch to ${machineLabel(own)}: upgrade it first`;
    }
    const remedy = machineConflict(own, theirs);
    return remedy && `node ${nodeId} runs ${machineLabel(theirs)}, this node runs ${machineLabel(own)}: ${remedy}`;
  }
}

function parseBlock(block: Buffer): AnnouncedMachine | undefined {
  try {
    const machine = JSON.parse(block.toString()) as AnnouncedMachine;
    const isValid =
      ['kv', 'user', 'store'].includes(machine.kind) &&
      typeof (machine.name ?? '') === 'string' &&
      [machine.version, machine.activeVersion].every(Number.isSafeInteger);
    return isValid ? machine : undefined;
  } catch {
    return undefined;
  }
}
