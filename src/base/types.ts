/**
 * Type aliases for the numbers that are used throughout Synod, such as ballots and slots. Each is a plain JavaScript
 * number below 2^53, because a bigint or an object would allocate 40 to 88 bytes per value.
 */

/** A (round, node) pair, totally ordered, packed in one number by `paxos/ballot`. */
export type Ballot = number;
/** A position in a group's replicated log. The first slot is 0. */
export type Slot = number;
/** The unit of logical time: `tickMs` milliseconds in production, and one step in the simulator. */
export type Tick = number;
/** The version number of a Paxos group's set of members. It rises with each membership change. */
export type Epoch = number;
/** The index of a Paxos group. Each shard is replicated by one group. */
export type GroupId = number;
/** A node's id, from 1 to NODE_ID_MAX. A cluster never reuses one. */
export type NodeId = number;
/** A member's zero-based index in the configuration. It is also the member's bit in a member mask. */
export type MemberIndex = number;
/** A byte position in a write-ahead log. Positions only grow, and stay below 2^53. */
export type LogPosition = number;
/**
 * The serial number that the Paxos core gives to each record that it wants persisted. The code that performs the write
 * maps this number to a position in the write-ahead log.
 */
export type Sequence = number;
