/** The inputs that a scenario can give a member (src/paxos/inputs.ts), by the words with which a trace shows them. */
import type { Inputs } from '../../../src/paxos/inputs.ts';
import type { ReplicaView } from '../../../src/paxos/replica-view.ts';

const FREE = { announcedEpoch: 0, isHeld: false };

export const INPUTS = {
  'is held': (inputs) => inputs.setEpochStatus({ ...FREE, isHeld: true }),
  'is released': (inputs) => inputs.setEpochStatus(FREE),
  'is accepted without member 2, and awaits member 1': (inputs) =>
    inputs.setEpochStatus({ ...FREE, isAccepted: true, excludedMembers: 0b100, awaitedStandbys: 0b010 }),
  'may not lead': (inputs) => inputs.setLeaderPolicy(-1, false),
  'may lead': (inputs) => inputs.setLeaderPolicy(-1, true),
  'loses its image': (inputs) => inputs.loseImage(0),
  'begins a restore': (inputs) => inputs.beginRestore(),
  'ends a restore': (inputs) => inputs.endRestore(),
} satisfies Record<string, (inputs: Inputs) => void>;

export type InputName = keyof typeof INPUTS;

/** True if the inputs so far forbid a follower to campaign (contracts N2, N3 and N9). */
export const isBarred = ({ isHeld, mayLead, lacksImage, isRestoring }: ReplicaView): boolean =>
  isHeld || !mayLead || lacksImage || isRestoring;
