/** The startup data of the transport worker, and the messages between it and the application thread. */
import type { MessagePort } from 'node:worker_threads';
import type { Reason } from '../../api/link-reasons.ts';
import type { AnnouncedMachine } from '../../api/machine-identity.ts';
import type { ExcludedMember, GenerationStamp } from '../../base/generation-stamp.ts';
import type { Elsewhere } from '../connection/dialer.ts';
import type { KeyRule, ToldStamp } from '../connection/hello.ts';
import type { PeerRejection } from '../connection/rejections.ts';
import type { TlsFiles } from '../tls/checks.ts';

/** A member as its peers know it. */
export interface TransportMember extends Elsewhere {
  memberIndex: number;
  nodeId: number;
  /** The expected incarnation (S13). With 0, the first one that connects is accepted and reported. */
  incarnation: number;
  /** The highest boot counter seen. A lower one identifies an old copy of the directory and is refused. */
  bootCounter: number;
  /** The nonce of the last stamp seen; absent or 0 if there is none. */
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

/** The node's durable stamps and exclusions. */
export interface OwnStamps {
  /** Its starts, oldest first; the last one is the present one. */
  starts: readonly GenerationStamp[];
  /** False while the node is unverified or has lost state. */
  isSure: boolean;
  /** The peers that this node has excluded. */
  givenUp?: readonly ExcludedMember[];
  /** Incarnations that other members have excluded. */
  excluded?: readonly number[];
  /** Links carry no frames yet: the decision of `synod accept` is not durable on a majority. */
  isPaused?: boolean;
  /** True if the cluster has continued without this directory. The node then has no links. */
  isShutOut?: boolean;
}

/** The startup data of a node's transport worker, which runs as a piscina task (workers/transport-worker.ts). */
export interface TransportData {
  /** As for group workers: WORKER_OWNER_WORD of `block` holds it before the task starts. */
  ownerEpoch: number;
  memberIndex: number;
  nodeId: number;
  clusterId: number;
  /** The incarnation of this node's directory, created at its first start. */
  incarnation: number;
  /** True if the directory replaces a lost one (S13). */
  isReplacement?: boolean;
  /** Durable before this worker starts: counts the starts of this directory. */
  bootCounter: number;
  keys?: KeyRule;
  machine?: AnnouncedMachine | undefined;
  /** This node's stamps. Without them it behaves like the first release. */
  stamps?: OwnStamps;
  shards: number;
  /** All members, this one included. */
  members: TransportMember[];
  /** The description of the cluster that answers a probe. */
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
  /** The member has a new address. */
  | { kind: 'address'; memberIndex: number; host: string; port: number }
  /** The members have agreed on the routing rule. */
  | { kind: 'keys'; keys: KeyRule }
  /** Replaces what later handshakes say about this node's machine. */
  | { kind: 'machine'; machine: AnnouncedMachine }
  /** A message for that member's application thread, of at most NEWS_BYTES_MAX. It is dropped if the link is down. */
  | { kind: 'news'; memberIndex: number; bytes: Uint8Array }
  /** The stamp reported by 'seen' with this mark is durable. */
  | { kind: 'kept'; memberIndex: number; mark: number }
  /** The node's stamps or exclusions have changed. `isAnew` is true after a rollback. */
  | { kind: 'stamps'; stamps: OwnStamps; isAnew: boolean }
  /** A member has taken a free or vacated index. `links` has the rings of each group worker. */
  | { kind: 'member'; member: TransportMember; links: TransportLink[] }
  /** Replaces the description that answers a probe. */
  | { kind: 'about'; text: string }
  /** Closes all links permanently, because this node was removed or has stopped serving. */
  | { kind: 'leave' };

/** Transport worker → coordinator, on the control port. */
export type TransportMessage =
  | { kind: 'ready'; host: string; port: number; native: boolean }
  | { kind: 'error'; code: string; message: string }
  | { kind: 'warning'; message: string }
  /** A link came up, or went down; the word in the link status block changed before. */
  | { kind: 'link'; memberIndex: number; isUp: boolean; transport: 'tcp' | 'tls' | 'shm' | 'rdma'; reason: string }
  /** A connection was refused or cut off. `memberIndex` is -1 if the peer was not identified as a member. */
  | { kind: 'refused'; memberIndex: number; isByPeer: boolean; address: string; reason: string; message: string }
  /** Sent for each hello: the member's routing rule and protocol level. */
  | { kind: 'told'; memberIndex: number; keys: KeyRule; level: number; incarnation?: number }
  /** Sent for each handshake, even if the machine was refused. Earlier releases announce no machine. */
  | { kind: 'machine'; nodeId: number; level: number; machine: AnnouncedMachine | undefined }
  /** A message from that member's application thread. */
  | { kind: 'news'; memberIndex: number; bytes: Uint8Array }
  /**
   * A member shows a new incarnation, boot counter or stamp. Store it durably and pass it in `members` at the next
   * start. If the mark is new, answer with 'kept', for which the link waits.
   */
  | { kind: 'seen'; memberIndex: number; incarnation: number; bootCounter: number; mark: number; beat: number }
  /**
   * A member knows a stamp that this node lacks, so its disk was rolled back. No link is established until 'stamps'
   * arrives with `isAnew`.
   */
  | { kind: 'wentBack'; memberIndex: number; told: GenerationStamp; isSure: boolean }
  /** A node of this cluster sent its description with a probe. */
  | { kind: 'announced'; nodeId: number; text: string }
  /** A member has excluded this node's directory. All links are closed permanently. */
  | { kind: 'givenUp'; memberIndex: number };

/** The events that the links report. The transport worker forwards them to the application thread. */
export interface LinkReports {
  onLink(memberIndex: number, isUp: boolean, kind: 'tcp' | 'tls', reason: Reason | ''): void;
  onRefusal(refusal: PeerRejection, message: string): void;
  /** Called for each hello with the member's routing rule and protocol level. */
  onTold(memberIndex: number, keys: KeyRule | undefined, level: number, incarnation: number): void;
  /** A message from a member's application thread. */
  onNews?(memberIndex: number, bytes: Uint8Array): void;
  /** A higher boot counter, a newer stamp, or the incarnation of a member whose incarnation was not known. */
  onSeen(memberIndex: number, incarnation: number, bootCounter: number, mark: number, beat: number): void;
  /** A member knows a stamp that this node lacks. No link is established until `renewStamp` is called with `isAnew`. */
  onWentBack(memberIndex: number, told: ToldStamp, isSure: boolean): void;
  onAnnouncement?(nodeId: number, text: string): void;
  onGivenUp(memberIndex: number): void;
}
