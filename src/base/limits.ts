/**
 * Every bound in the system, with its reason. The relations between bounds are asserted when the module loads. Limits
 * marked FORMAT are part of the disk or wire formats, so changing one needs a new format version. The others are tuning
 * values.
 */
import { assert } from './assert.ts';
import { isPowerOfTwo } from './bits.ts';

/** The longest delay that a Node.js timer accepts. A timer with a longer delay fires at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

// --- identity (FORMAT) ---
/** A node id takes 20 bits of a ballot, which is enough never to reuse an id (rule S25). */
export const NODE_ID_BITS = 20;
export const NODE_ID_MAX = 2 ** NODE_ID_BITS - 1;
/** The round takes the other 33 bits of a 53-bit ballot, which allows 2^33 elections. */
export const BALLOT_ROUND_MAX = 2 ** 33 - 1;
/** Sets of members are bit masks that must fit a small integer. */
export const MEMBERS_MAX = 15;
/**
 * The most Paxos groups in a cluster. The limit can be high because a quiesced group costs only a few hundred kilobytes
 * of memory.
 */
export const GROUPS_MAX = 1 << 14;

/** FORMAT: the largest number that the application can attach to a vote. */
export const VOTE_PAYLOAD_MAX = 2 ** 30 - 1;

// --- commands ---
/** FORMAT: the largest command payload. One slot must be able to hold it. */
export const PAYLOAD_BYTES_MAX = 1 << 20;
export const PAYLOAD_BYTES_DEFAULT = 1 << 16;
export const KEY_BYTES_MAX = 1024;
export const REPLY_BYTES_MAX = 1 << 20;
/** FORMAT: the largest value of a slot. A value is one batch, and must fit the largest command with its headers. */
export const VALUE_BYTES_MAX = PAYLOAD_BYTES_MAX + 4096;
/** A batch is closed at this size, unless its only command is larger. Larger batches add no throughput. */
export const BATCH_BYTES_TARGET = 1 << 17;
/**
 * The most commands passed to a state machine in one call. Data prefetched for them should still be in the CPU cache
 * when they are applied.
 */
export const BATCH_COMMANDS_MAX = 64;
/**
 * A native machine returns about this many reply bytes per call (one batch may exceed it), so that the replies are
 * stored while they are still in the CPU cache.
 */
export const RUN_REPLY_BYTES = 1 << 16;
/** The most commands that a state machine is asked to prefetch in one call. */
export const PREFETCH_COMMANDS_MAX = BATCH_COMMANDS_MAX;

// --- Paxos ---
/** The pipeline depth: the most slots that a leader keeps in flight beyond its commit watermark. */
export const WINDOW_SLOTS_MAX = 256;
/**
 * The number of slots that an acceptor tracks. It is at least twice the leader's pipeline depth, so that an acceptor
 * whose commit watermark lags can still accept every slot that the leader has in flight (rule S8).
 */
export const ACCEPTOR_WINDOW_SLOTS = 1024;
/**
 * The most actions that the Paxos core can queue in its outbox. One step of the core emits at most two actions for each
 * slot in the acceptor's window.
 */
export const OUTBOX_ACTIONS_MAX = 4096;
/** The most messages per group that wait for a log record to become durable before they are sent. */
export const HELD_SENDS_MAX = 4096;

// --- sessions (FORMAT: all replicas must evict the same entries) ---
export const SESSIONS_MAX = 4096;
/** The most commands that one session has in flight. The replies to this many recent commands are stored. */
export const SESSION_INFLIGHT_MAX = 16384;
/** The most reply bytes stored per session. Older replies are evicted in a deterministic order. */
export const SESSION_REPLY_BYTES_MAX = 1 << 22;
/**
 * When the session table is full, a session that has been unused for this long may be expired. The time is measured by
 * the timestamps in the replicated log.
 */
export const SESSION_EXPIRY_MS = 3_600_000;

// --- rings ---
export const RING_BYTES_MIN = 1 << 12;
export const REQUEST_RING_BYTES = 1 << 20;
export const PEER_RING_BYTES = 1 << 22;
export const PEER_CONTROL_RING_BYTES = 1 << 18;
export const LANES_PER_GROUP_MAX = 64;

// --- forwarding between nodes ---
/** A FORWARD frame is closed at this size, unless its only command is larger. */
export const FORWARD_RUN_BYTES = 1 << 15;
/**
 * The largest sequence of forwarded commands that a leader accepts in one frame. It fits the largest command with its
 * header.
 */
export const FORWARD_RUN_BYTES_MAX = PAYLOAD_BYTES_MAX + 64;
/**
 * The most bytes of one lane (a client's request queue to a group) that may be in flight to a remote leader. More would
 * only queue up at the leader.
 */
export const FORWARD_WINDOW_BYTES = 1 << 19;
/**
 * The most bytes of forwarded commands that a leader queues per member. This is enough for several clients that each
 * have FORWARD_WINDOW_BYTES in flight.
 */
export const FORWARD_QUEUE_BYTES = 1 << 22;
/** A forward queue starts at this size and doubles as needed, because a node may lead thousands of groups. */
export const FORWARD_QUEUE_BYTES_MIN = 1 << 13;
/**
 * Forwarded commands are sent again if they are not applied within this time. The frame may have been lost, or its
 * receiver may not have been the leader.
 */
export const FORWARD_RETRY_MS = 400;
/**
 * The upper bound to which the retry timeout for forwarded commands grows on slow links. A crashed leader is detected
 * sooner than this.
 */
export const FORWARD_RETRY_MS_MAX = 4000;
// --- transport between nodes (FORMAT) ---
/**
 * The version of the wire format: handshake messages, frames, and bursts (batches of frames). Nodes with different wire
 * versions do not connect.
 */
export const WIRE_VERSION = 1;
/** The alignment of frames in peer rings and in bursts. It equals FRAME_HEADER_BYTES. */
export const FRAME_ALIGNMENT = 64;
/** The size of a frame that carries the largest value. */
export const FRAME_BYTES_MAX = FRAME_ALIGNMENT + VALUE_BYTES_MAX;
/**
 * The largest body of a burst (a batch of frames sent together) equals the largest frame. A receiver checks the length
 * before it reads or allocates anything.
 */
export const BURST_BYTES_MAX = FRAME_BYTES_MAX;
/** The largest batch of frames on the control stream. Control frames carry no values, so 1,024 of them fit. */
export const CONTROL_BURST_BYTES_MAX = 1 << 16;
/** The largest message that two nodes exchange while they upgrade a link to shared memory or RDMA. */
export const NOTE_BYTES_MAX = 4096;

// --- transport between nodes ---
/**
 * A burst (a batch of frames sent together) is closed at this size. Larger bursts save nothing and would delay pings.
 */
export const BURST_BYTES_TARGET = 1 << 18;
/**
 * The most bytes of one stream that are written to a socket but not yet accepted by the OS. Further frames wait in the
 * rings.
 */
export const SEND_BYTES_MAX = 1 << 20;
/** The time limit for a connection's handshake, from its first byte to the end of its hello, including TLS. */
export const HANDSHAKE_MS_MAX = 5000;
/**
 * The most connections from one address with an unfinished handshake. The limit allows the bulk and control connections
 * of every member, even if all nodes run on one host.
 */
export const PENDING_PER_ADDRESS_MAX = 32;
export const PENDING_MAX = 256;
/*
 * The sizes of mailboxes, the receive buffers that a peer writes into over shared memory or libfabric. The largest
 * burst (batch of frames) of a stream fits in three eighths of its mailbox. The receiver copies bursts from the mailbox
 * into a private buffer, so that the peer cannot change them any more. The TAKE constants are the sizes of that private
 * buffer, which holds at least one burst.
 */
export const MAILBOX_BYTES = 1 << 22;
export const CONTROL_MAILBOX_BYTES = 1 << 18;
export const MAILBOX_TAKE_BYTES = 1 << 21;
export const CONTROL_MAILBOX_TAKE_BYTES = 1 << 17;
/** The most bursts (batches of frames) in flight on a shared-memory or libfabric link. */
export const MAILBOX_BURSTS_MAX = 256;
/** A libfabric link fails if no send completes for this long. Some providers never report that a peer is gone. */
export const FABRIC_SILENT_MS_MAX = 2000;
/**
 * The time limit for two nodes to agree on upgrading their link to shared memory or RDMA. After a failure, the retry
 * delay doubles from UPGRADE_RETRY_MS_MIN to UPGRADE_RETRY_MS_MAX.
 */
export const UPGRADE_MS_MAX = 5000;
export const UPGRADE_RETRY_MS_MIN = 500;
export const UPGRADE_RETRY_MS_MAX = 30_000;
export const HOUSEKEEPING_MS = 50;
/** The housekeeping interval while all links are up and only pings are due. */
export const HOUSEKEEPING_MS_MAX = 500;
/**
 * A closing node waits at most this long for other nodes to take over the groups that it leads. It repeats the
 * leadership transfer request after a fifth of this time.
 */
export const HAND_OVER_MS = 500;
/** A connection that is silent for SILENT_MS_MAX has missed several pings and is treated as half open. */
export const PING_MS = 500;
export const SILENT_MS_MAX = 2000;
/**
 * When a healthy connection ends, the node reconnects at once. After each failed attempt the delay doubles, with
 * jitter, from this minimum, because each attempt costs a DNS lookup and a rejected packet.
 */
export const RECONNECT_MS_MIN = 20;
export const RECONNECT_MS_MAX = 750;
/**
 * A starting node waits at most this long to hear from all members before it takes part in consensus. This is long
 * enough for every running member to reconnect to the node.
 */
export const ASK_MS_MAX = 1000;
/**
 * At this interval a running member advances its generation stamp, the counter by which peers detect that its disk was
 * rolled back.
 */
export const STAMP_RENEWAL_MS = 10_000;
/**
 * If a worker's inbound ring stays full for this long, the transport drops frames for that worker, so that the other
 * workers that share the connection still receive their frames.
 */
export const STALL_BULK_MS = 200;
export const STALL_CONTROL_MS = 20;

// --- snapshots (FORMAT) ---
/** The size of a snapshot block with its header. Blocks are the unit of checksumming, writing and sending. */
export const SNAPSHOT_BLOCK_BYTES = 1 << 16;
/** The number of snapshots kept per group. If the newest is damaged, the group can start from the previous one. */
export const SNAPSHOTS_KEPT = 2;
/** A worker's groups take a snapshot after this many bytes of log. */
export const SNAPSHOT_LOG_BYTES_DEFAULT = 1 << 28;

// --- in-memory snapshots, for durability 'memory' ---
/** An in-memory snapshot must fit one SharedArrayBuffer. */
export const IMAGE_BYTES_MAX = 2 ** 32;
/** A group has up to three in-memory snapshots: one published, one being written and one being received. */
export const IMAGE_PLACES = 3;
/**
 * The address space that the snapshots of one replica may reserve. Fifteen replicas in one process then stay below the
 * 2^47 bytes available.
 */
export const IMAGE_RESERVE_BYTES = 2 ** 42;
/**
 * The least amount of log between two in-memory snapshots. A small state is cheap to copy, and a short log reuses few
 * memory chunks.
 */
export const VOLATILE_INTERVAL_BYTES = 1 << 25;

// --- log (FORMAT) ---
/**
 * The unit of a durable write. Every submission (one write to the WAL device) starts on a new block, so a torn write
 * cannot damage earlier data (rule S11).
 */
export const LOG_BLOCK_BYTES = 4096;
/** The size of a segment file and of a chunk of the in-memory tail. No record crosses a segment boundary. */
export const LOG_SEGMENT_BYTES = 1 << 24;
/** The number of segment-sized buffers in which a durable WAL keeps its newest records in memory. */
export const ENTRY_CHUNKS = 4;
/**
 * The largest single write to the WAL device. Larger writes are split, so that recovery knows how far a torn write can
 * reach.
 */
export const SUBMISSION_BYTES_MAX = 1 << 22;
export const SUBMISSIONS_IN_FLIGHT_MAX = 16;
/**
 * The most retired segments that a log keeps for reuse. One snapshot interval (256 MiB of log plus jitter) retires
 * about this many. A deleted segment would have to be allocated and zeroed again, which competes with log writes.
 */
export const LOG_SPARE_SEGMENTS_MAX = 24;
/**
 * The space that values may not use at the end of the WAL's in-memory tail. It is reserved for promises and for votes
 * without a value, one for each slot of a window (rule S23).
 */
export const ENTRY_RESERVE_BYTES = 1 << 18;

// --- time ---
/**
 * A leader's disk counts as slow if the followers persist entries ahead of the leader for this many ticks, about one
 * election timeout.
 */
export const SLOW_LOG_TICKS = 40;
/**
 * A replica's disk that was found slow counts as slow for this many ticks, so that leadership is not transferred back
 * to the replica between two slow fsyncs.
 */
export const SLOW_LOG_PAUSE_TICKS = 1000;
/**
 * An in-memory log reports that it is full only after this many ticks without space, because a snapshot in progress may
 * free some.
 */
export const VOLATILE_FULL_TICKS = 100;
/** A full disk is checked for free space again after this many ticks. */
export const SPACE_RETRY_TICKS = 20;
export const TICK_MS = 10;
export const HEARTBEAT_TICKS = 5;
export const ELECTION_TIMEOUT_TICKS = 40;
export const ELECTION_JITTER_TICKS = 30;
/** A working clock drifts by at most 0.1 %. The operating system slews a clock by at most half of that. */
export const CLOCK_DRIFT_PPM = 1000;
/** A group quiesces after this many ticks without requests. */
export const QUIESCE_TICKS = 100;
/** A quiesced group ticks this many times more slowly. */
export const QUIESCE_FACTOR = 1000;
/**
 * At startup, at most this many of the unused groups that share a WAL hold elections at once, so that processing the
 * elections takes only part of a tick.
 */
export const AWAKE_AT_START = 256;
/** Unanswered ACCEPTs are sent again after this long. */
export const RETRY_TICKS = 25;
/**
 * The longest time that a thread sleeps in one call to the addon. `Worker.terminate()` cannot interrupt such a sleep,
 * so a process that exits without closing Synod waits up to this long for its threads.
 */
export const PARK_US_MAX = 100_000;
/** An idle thread wakes up at this interval. */
export const IDLE_MS = 1000;
/**
 * A state machine that uses more than this percentage of its memory accepts no commands that add state. The remaining
 * memory is headroom for commands in flight, and for replicas that use more memory than others.
 */
export const MEMORY_PERCENT_MAX = 94;

assert(ACCEPTOR_WINDOW_SLOTS >= 2 * WINDOW_SLOTS_MAX, 'acceptor window must hold two leader windows (S8)');
assert(isPowerOfTwo(ACCEPTOR_WINDOW_SLOTS), 'slot windows must be powers of two, because they are indexed by mask');
assert(
  PEER_CONTROL_RING_BYTES >= 2 * FRAME_ALIGNMENT * (ACCEPTOR_WINDOW_SLOTS + 1),
  'a control ring must hold a whole phase 1 response, because a truncated one never completes (I9)',
);
assert(PEER_RING_BYTES >= 2 * VALUE_BYTES_MAX, 'a peer ring must hold two values of the maximum size');
assert(
  FORWARD_QUEUE_BYTES >= 4 * FORWARD_RUN_BYTES_MAX - PAYLOAD_BYTES_MAX,
  'a queue must hold a run of the maximum size at any offset',
);
assert(FORWARD_RUN_BYTES_MAX + 1024 <= VALUE_BYTES_MAX, 'a forwarded run must fit in one value');
assert(
  SUBMISSION_BYTES_MAX >= 2 * VALUE_BYTES_MAX,
  'one submission must hold a value of the maximum size with its headers',
);
assert(LOG_SEGMENT_BYTES >= 4 * SUBMISSION_BYTES_MAX, 'a segment must hold several submissions');
assert(LOG_SEGMENT_BYTES % LOG_BLOCK_BYTES === 0, 'a segment must consist of whole blocks');
assert(HEARTBEAT_TICKS * 4 < ELECTION_TIMEOUT_TICKS, 'the election timeout must span several heartbeats');
assert(VALUE_BYTES_MAX % FRAME_ALIGNMENT === 0, 'the maximum burst must hold whole frames');
assert(PEER_RING_BYTES >= 2 * FRAME_BYTES_MAX, 'a peer ring must hold a frame of the maximum size at any offset');
assert((MAILBOX_BYTES / 8) * 3 >= BURST_BYTES_MAX + 128, 'a mailbox must hold a burst of the maximum size');
assert(
  (CONTROL_MAILBOX_BYTES / 8) * 3 >= CONTROL_BURST_BYTES_MAX + 128,
  'a control mailbox must hold a burst of the maximum size',
);
assert(MAILBOX_TAKE_BYTES >= BURST_BYTES_MAX + 128, 'the receive buffer must hold a burst of the maximum size');
assert(
  CONTROL_MAILBOX_TAKE_BYTES >= CONTROL_BURST_BYTES_MAX + 128,
  'the receive buffer must hold a control burst of the maximum size',
);
assert(SEND_BYTES_MAX <= PEER_RING_BYTES / 2, 'a ring must be larger than its bytes in flight');
assert(
  ASK_MS_MAX > RECONNECT_MS_MAX && SILENT_MS_MAX > ASK_MS_MAX,
  'a running member must have time to reconnect and respond before the silence timeout',
);
assert(SILENT_MS_MAX >= 4 * PING_MS, 'the idle timeout must span several pings');
