/** Keeps a node's links in step with its certificate files, and reports their state to the application thread. */
import type { SecureContextOptions, TLSSocket } from 'node:tls';
import type { Dial } from '../connection/dialer.ts';
import type { TransportMessage } from '../link/worker-protocol.ts';
import type { TlsCertificates } from '../tls/certificates.ts';
import { CertifiedConnections } from '../tls/certified-connections.ts';

export class TlsWatch {
  readonly #material: TlsCertificates;
  readonly #post: (message: TransportMessage) => void;
  /** The connections that this node has opened. The listener tracks those that it accepts. */
  readonly #dialed: CertifiedConnections;
  #options: SecureContextOptions;
  #warning: string | undefined;
  #status = '';
  #unwatch: (() => void) | undefined;

  constructor(material: TlsCertificates, post: (message: TransportMessage) => void) {
    this.#material = material;
    this.#post = post;
    this.#options = material.options;
    this.#dialed = new CertifiedConnections(material.options);
  }

  /** Returns a `dial` whose connections are closed once the peer's certificate is no longer trusted. */
  guard(dial: Dial): Dial {
    return (target, events) => {
      const finishHandshake = this.#dialed.beginHandshake();
      return dial(target, {
        ...events,
        onLine(line) {
          finishHandshake(line.stream as TLSSocket);
          if (line.stream.destroyed) events.onFailed('certificate', 'it is no longer trusted');
          else events.onLine(line);
        },
      });
    };
  }

  /**
   * `onRenewed` is called whenever another certificate or other authorities have come into use. New lists are routine,
   * and end only the connections that they revoke.
   */
  start(onRenewed: () => void): void {
    this.#unwatch = this.#material.watch(() => {
      const { options } = this.#material;
      if (options !== this.#options) {
        const { ca, cert } = this.#options;
        this.#options = options;
        if (options.ca !== ca || options.cert !== cert) onRenewed();
        this.#dialed.renew(options);
        this.#share();
      }
      this.#report();
    });
    this.#share();
    this.#report();
  }

  async reload(): Promise<void> {
    // reason: the check has already reported its error as a warning.
    await this.#material.reload().catch(() => {});
  }

  close(): void {
    this.#unwatch?.();
  }

  /** The node keeps the contents for its next transport. */
  #share(): void {
    this.#post({ kind: 'certificates', working: this.#material.files.working });
  }

  #report(): void {
    const { warning, status } = this.#material;
    if (warning !== undefined && warning !== this.#warning) this.#post({ kind: 'warning', message: warning });
    this.#warning = warning;
    const text = JSON.stringify(status);
    if (text !== this.#status) this.#post({ kind: 'credentials', status });
    this.#status = text;
  }
}
