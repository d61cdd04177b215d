/**
 * One attempt to connect to a peer. It opens two sockets, one for the bulk stream and one for the control stream, and
 * succeeds only if both complete their handshakes.
 *
 *   dial stream 0 ─ handshake ─┐
 *   dial stream 1 ─ handshake ─┴▶ onConnected        the first failure, or the deadline, closes both sockets
 */

import type { Reason } from '../../api/status/link-reasons.ts';
import { STREAMS } from '../transport.ts';
import type { Dial, Target } from './dialer.ts';
import { Handshake, type HandshakeFailure, type HandshakePorts } from './handshake.ts';
import type { PeerSocket } from './peer-socket.ts';
import { SocketPair } from './socket-pair.ts';

export interface DialAttemptPorts extends Pick<HandshakePorts, 'self' | 'expect'> {
  dial: Dial;
  onHello: HandshakePorts['onDone'];
  onConnected(lines: readonly [PeerSocket, PeerSocket], linkNumber: number): void;
  /**
   * Called when the attempt fails. `failure` describes a failed handshake, and is undefined after a network error or
   * timeout.
   */
  onFailed(reason: Reason, detail: string, failure: HandshakeFailure | undefined): void;
}

export class DialAttempt {
  readonly linkNumber: number;
  readonly #ports: DialAttemptPorts;
  readonly #target: Target;
  readonly #pair = new SocketPair();
  readonly #handshakes: Handshake[] = [];
  readonly #cancelDials: (() => void)[] = [];
  #isOver = false;

  constructor(target: Target, linkNumber: number, ports: DialAttemptPorts) {
    this.linkNumber = linkNumber;
    this.#ports = ports;
    this.#target = target;
    for (let lane = 0; lane < STREAMS; lane++) {
      const cancelDial = ports.dial(target, {
        onLine: (line) => this.#shakeHands(line, lane),
        onFailed: (reason, detail) => this.fail(reason, detail),
      });
      this.#cancelDials.push(cancelDial);
    }
  }

  /** True once a socket has connected and its handshake has started. */
  get isTalking(): boolean {
    return !this.#isOver && this.#handshakes.length > 0;
  }

  /** Ends the attempt after a timeout or a network error. */
  fail(reason: Reason, detail: string, failure?: HandshakeFailure): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const cancelDial of this.#cancelDials) cancelDial();
    // Cancel all handshakes except the failed one, which may still be sending its rejection to the peer.
    for (const handshake of this.#handshakes) if (handshake.line !== failure?.line) handshake.cancel(reason, detail);
    this.#pair.drop();
    this.#ports.onFailed(reason, detail, failure);
  }

  #shakeHands(line: PeerSocket, lane: number): void {
    if (this.#isOver) {
      line.stream.destroy();
      return;
    }
    const { self, expect } = this.#ports;
    const handshake = new Handshake(
      line,
      {
        self,
        expect,
        onDone: (done, hello) => {
          if (this.#isOver) return;
          this.#ports.onHello(done, hello);
          const lines = this.#pair.add(done, lane, this.linkNumber, 0);
          if (lines === undefined) return;
          this.#isOver = true;
          this.#ports.onConnected(lines, this.linkNumber);
        },
        onFailed: (failure) => this.fail(failure.reason, failure.detail, failure),
      },
      { nodeId: this.#target.nodeId, lane, linkNumber: this.linkNumber },
    );
    this.#handshakes.push(handshake);
  }
}
