/** One namespace with a cluster of three pods, as its operator and a writing application see it. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { StatefulSet } from 'kubernetes-types/apps/v1.d.ts';
import { CLIENT_PORT } from '../../../src/cli/manifests/deployment.ts';
import type * as ClientModule from '../../../src/client/index.ts';
import { freePorts } from '../../support/node-process.ts';
import type { ControlPlane } from './control-plane.ts';
import { Kubelet, POD_PORTS } from './kubelet.ts';
import { waitFor } from './wait.ts';

export const PODS = ['orders-0', 'orders-1', 'orders-2'];
const KEYS = Array.from({ length: 8 }, (_, index) => `counter-${index}`);
const WRITE_PAUSE_MS = 50;
const WRITE_TIMEOUT_MS = 30_000;

export interface Surroundings {
  plane: ControlPlane;
  /** The folder of `kubectl`. */
  programs: string;
  home: string;
  /** The built checkout that each image runs. */
  images: Readonly<Record<string, string>>;
}

export class Site {
  readonly kubelet: Kubelet;
  readonly #home: string;
  readonly #kubeconfig: string;
  readonly #images: Surroundings['images'];
  readonly #urls: string[];
  readonly #acknowledged = KEYS.map(() => 0);
  readonly #failures: string[] = [];
  #file = '';

  static async create(namespace: string, surroundings: Surroundings): Promise<Site> {
    const labels = { 'pod-security.kubernetes.io/enforce': 'restricted' };
    await surroundings.plane.call('POST', 'namespaces', { metadata: { name: namespace, labels } });
    return new Site(namespace, surroundings, await freePorts(PODS.length * POD_PORTS.length));
  }

  private constructor(namespace: string, { plane, programs, home, images }: Surroundings, ports: number[]) {
    this.#home = join(home, namespace);
    this.#kubeconfig = plane.kubeconfig;
    this.#images = images;
    const imageFolder = (image: string): string => join(this.#home, `image-${image}`);
    for (const [image, checkout] of Object.entries(images)) {
      mkdirSync(imageFolder(image), { recursive: true });
      const commands = {
        synod: `"${process.execPath}" "${join(checkout, 'dist/src/cli/main.js')}"`,
        kubectl: `"${join(programs, 'kubectl')}" --namespace ${namespace}`,
      };
      for (const [name, command] of Object.entries(commands))
        writeFileSync(join(imageFolder(image), name), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
    }
    const hostPort = (pod: string, port: number): number =>
      ports[PODS.indexOf(pod) * POD_PORTS.length + POD_PORTS.indexOf(port)];
    this.kubelet = new Kubelet(plane, { namespace, home: this.#home, imageFolder, hostPort });
    this.#urls = PODS.map((pod) => `http://127.0.0.1:${hostPort(pod, CLIENT_PORT)}`);
  }

  /** Runs a command of the operator, whose `synod` is that of `image`. */
  async shell(command: string, image = 'current'): Promise<string> {
    const PATH = `${join(this.#home, `image-${image}`)}:/usr/bin:/bin`;
    const env = { PATH, HOME: this.#home, KUBECONFIG: this.#kubeconfig };
    return (await promisify(execFile)('sh', ['-c', command], { cwd: this.#home, env, timeout: 120_000 })).stdout;
  }

  /** Returns the command that the header of the last generated file gives. */
  headerCommand(pattern: RegExp): string {
    return pattern.exec(this.#file)?.[0] ?? assert.fail(`The header has no command ${pattern}.`);
  }

  async generate(flags: string, image = 'current'): Promise<void> {
    this.#file = await this.shell(`synod manifests k8s --name orders --image ${image} ${flags}`, image);
    writeFileSync(join(this.#home, 'orders.yaml'), this.#file);
  }

  async apply(flags: string, image = 'current'): Promise<void> {
    await this.generate(flags, image);
    await this.shell('kubectl apply -f orders.yaml');
  }

  async statefulSet(): Promise<StatefulSet> {
    return JSON.parse(await this.shell('kubectl get statefulset orders -o json'));
  }

  /** Like `waitFor`, but it fails at the first incident or failed write. */
  async waitFor(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    await waitFor(what, () => {
      assert.deepEqual([...this.kubelet.incidents, ...this.#failures], []);
      return holds();
    });
  }

  /** Waits until `starts` pods have been started in all, and the controller reports that the rollout is complete. */
  async rolledOut(starts: number): Promise<void> {
    const { kubelet } = this;
    const isReady = (): boolean => kubelet.runs.filter((run) => run.isReady).length === PODS.length;
    await this.waitFor(
      `${starts} pods have started and all are ready`,
      () => kubelet.starts.length >= starts && isReady(),
    );
    await this.shell('kubectl rollout status statefulset orders');
  }

  /**
   * Increments counters throughout `procedure`, with the client of `image`. No write may fail, and each must be applied
   * exactly once. The procedure can wait for a further round of writes.
   */
  async underWrites(procedure: (written: () => Promise<void>) => Promise<void>, image = 'current'): Promise<void> {
    const entry = pathToFileURL(join(this.#images[image], 'dist/src/client/index.js'));
    const { kv, openClient }: typeof ClientModule = await import(entry.href);
    const client = openClient({ url: this.#urls, timeoutMs: WRITE_TIMEOUT_MS });
    const store = kv(client);
    let isDone = false;
    const writers = KEYS.map(async (key, index) => {
      for (; !isDone; await pause(WRITE_PAUSE_MS))
        assert.equal(await store.increment(key), ++this.#acknowledged[index]);
    }).map((writer) => writer.catch((error: Error) => void this.#failures.push(String(error.stack))));
    const written = (): Promise<void> => {
      const before = [...this.#acknowledged];
      return this.waitFor('writes succeed', () => before.every((count, index) => this.#acknowledged[index] > count));
    };
    try {
      await written();
      await procedure(written);
      await written();
    } finally {
      isDone = true;
      await Promise.all(writers);
      await client.close();
    }
    assert.deepEqual([...this.kubelet.incidents, ...this.#failures], []);
  }

  get writes(): number {
    return this.#acknowledged.reduce((sum, count) => sum + count);
  }

  async close(): Promise<void> {
    await this.kubelet.stop();
  }
}
