/**
 * What the links of a node are born with: rings between group workers and the transport worker, members, certificates; and what that worker and
 * the coordinator tell each other.
 */
import type { MessagePort } from 'node:worker_threads';
import type { Reason } from '../../api/link-reasons.ts';
import type { ExcludedMember, GenerationStamp } from '../../base/generation-stamp.ts';
import type { Elsewhere } from '../connection/dialer.ts';
import type { KeyRule, ToldStamp } from '../connection/hello.ts';
import type { PeerRejection } from '../connection/rejections.ts';
import type { TlsFiles } from '../tls/checks.ts';

/** A member as its peers know it. */
export interface TransportMember extends Elsewhere {
  memberIndex: number;
  nodeId: number;
  /** Incarnation that the configuration names (S13); 0 = not known yet: the first one that connects is taken and reported. */
  incarnation: number;
  /** Highest boot counter seen of it, as last reported; a lower one is an old copy of its directory and refused. */
  bootCounter: number;
  /** Of the stamp seen of it last; absent or 0: none. */
  mark?: number;
  beat?: number;
}

/** The rings between one group worker and this node's transport worker, for one peer; named as the group worker sees them. */
export interface TransportLink {
  memberIndex: number;
  outboundBulk: SharedArrayBuffer;
  outboundControl: SharedArrayBuffer;
  inboundBulk: SharedArrayBuffer;
  inboundControl: SharedArrayBuffer;
}

/** A group worker as the transport worker sees it. */
export interface TransportWorker {
  workerIndex: number;
  /** Frames of these groups go to its inbound rings. */
  groups: number[];
  /** Its worker block: the doorbell is rung after frames were delivered. */
  block: SharedArrayBuffer;
  links: TransportLink[];
}

/** What a node remembers of itself, durably. */
export interface OwnStamps {
  /** Its starts, oldest first; the last one is the present one. */
  starts: readonly GenerationStamp[];
  /** False while it may have forgotten something. */
  isSure: boolean;
  /** The peers that it went on without. */
  givenUp?: readonly ExcludedMember[];
  /** Incarnations that other members have excluded. */
  excluded?: readonly number[];
  /** Links carry no frames yet: the decision of `synod accept` is not durable on a majority. */
  isPaused?: boolean;
  /** A peer went on without this node: it links with nobody. */
  isShutOut?: boolean;
}

/** What a node's transport worker receives at birth. One per node; runs as a piscina task (workers/transport-worker, `run`). */
export interface TransportData {
  /** As for group workers: WORKER_OWNER_WORD of `block` holds it before the task starts. */
  ownerEpoch: number;
  memberIndex: number;
  nodeId: number;
  clusterId: number;
  /** Of this node's directory, minted at its first start. */
  incarnation: number;
  /** The directory was made for one that was lost (S13). */
  isReplacement?: boolean;
  /** Durable before this worker starts: counts the starts of this directory. */
  bootCounter: number;
  keys?: KeyRule;
  /** The stamps of this node; absent: it shows none, as the first release. */
  stamps?: OwnStamps;
  shards: number;
  /** All members, this one included. */
  members: TransportMember[];
  /** What whoever asks for the members is told. */
  about?: string;
  /** Port 0 lets the system choose; `ready` names what it became. */
  listen: { host: string; port: number };
  tls: TlsFiles | undefined;
  /** Plain text to and from other machines is refused without this. */
  insecureTransport: boolean;
  /** What carries frames: tcp stays with the sockets; auto takes shared memory on one host and RDMA hardware between hosts. */
  transport: 'auto' | 'tcp' | 'shm' | 'rdma';
  rdmaProvider: 'auto' | 'verbs' | 'efa' | 'tcp' | 'shm';
  workers: TransportWorker[];
  /** Worker block (WORKER_*): doorbell (eventLoop kind), STOP, CONTROL, BEAT, THREAD_ID, OWNER, READY. */
  block: SharedArrayBuffer;
  /** One line per member index and one for strangers: `createLinkStatus()` of transport/link-status. */
  linkStatus: SharedArrayBuffer;
  control: MessagePort;
  seed: number;
  native: 'auto' | 'required' | 'off';
}

/** Coordinator → transport worker, on the control port; announced by WORKER_CONTROL_WORD and the doorbell. */
export type TransportControl =
  /** Read the certificate files again now (changed files are noticed by themselves within seconds). */
  | { kind: 'reloadTls' }
  /** The member is found elsewhere from now on. */
  | { kind: 'address'; memberIndex: number; host: string; port: number }
  /** What decides on the shard of a key is agreed upon. */
  | { kind: 'keys'; keys: KeyRule }
  /** For the coordinator of that member's node; lost where the link is down. At most NEWS_BYTES_MAX. */
  | { kind: 'news'; memberIndex: number; bytes: Uint8Array }
  /** What was 'seen' with this mark is durable. */
  | { kind: 'kept'; memberIndex: number; mark: number }
  /** The node's stamp was renewed; `isAnew`: after its disk had gone back. */
  | { kind: 'stamps'; stamps: OwnStamps; isAnew: boolean }
  /** A member came to a place that was free, or whose node has left; `links`: of each group worker. */
  | { kind: 'member'; member: TransportMember; links: TransportLink[] }
  /** What whoever asks for the members is told. */
  | { kind: 'about'; text: string }
  /** This node is no member any more, and nobody needs it: it falls silent. */
  | { kind: 'leave' };

/** Transport worker → coordinator, on the control port. */
export type TransportMessage =
  | { kind: 'ready'; host: string; port: number; native: boolean }
  | { kind: 'error'; code: string; message: string }
  | { kind: 'warning'; message: string }
  /** A link came up, or went down; the word in the link status block changed before. */
  | { kind: 'link'; memberIndex: number; isUp: boolean; transport: 'tcp' | 'tls' | 'shm' | 'rdma'; reason: string }
  /** Somebody was turned away or cut off; `memberIndex` is -1 where nobody proved to be a member. */
  | { kind: 'refused'; memberIndex: number; isByPeer: boolean; address: string; reason: string; message: string }
  /** With each hello: what decides on the shard of a key there, and what the member understands (LEVEL of transport/connection/hello). */
  | { kind: 'told'; memberIndex: number; keys: KeyRule; level: number }
  /** What that member's coordinator says to this one. */
  | { kind: 'news'; memberIndex: number; bytes: Uint8Array }
  /**
   * A member shows a new incarnation, boot counter or stamp: keep it durably, give it back in `members` at the next start, and where the mark is new,
   * answer 'kept': its link waits for that.
   */
  | { kind: 'seen'; memberIndex: number; incarnation: number; bootCounter: number; mark: number; beat: number }
  /** A member saw a stamp of this node that it does not know: its disk went back. No link is established until it began anew. */
  | { kind: 'wentBack'; memberIndex: number; told: GenerationStamp; isSure: boolean }
  /** A node of this cluster sent its description with a probe. */
  | { kind: 'announced'; nodeId: number; text: string }
  /** A member went on without this node's directory. All links are closed for good. */
  | { kind: 'givenUp'; memberIndex: number };

/** What the links tell the rest of the transport worker, which passes it on. */
export interface LinkReports {
  onLink(memberIndex: number, isUp: boolean, kind: 'tcp' | 'tls', reason: Reason | ''): void;
  onRefusal(refusal: PeerRejection, message: string): void;
  /** With each hello: what decides on the shard of a key there, and what the member understands. */
  onTold(memberIndex: number, keys: KeyRule | undefined, level: number): void;
  /** What a member's coordinator says to this one. */
  onNews?(memberIndex: number, bytes: Uint8Array): void;
  /** A higher boot counter, a newer stamp, or the incarnation of a member whose incarnation was not known. */
  onSeen(memberIndex: number, incarnation: number, bootCounter: number, mark: number, beat: number): void;
  /** A member saw a stamp of this node that is not known here. Until `begin` no link is established. */
  onWentBack(memberIndex: number, told: ToldStamp, isSure: boolean): void;
  onAnnouncement?(nodeId: number, text: string): void;
  onGivenUp(memberIndex: number): void;
}
