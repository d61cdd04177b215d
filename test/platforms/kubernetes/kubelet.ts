/**
 * Stands in for the scheduler, the volume provisioner and the kubelet of one namespace. It runs each pod's container as
 * a process, with the command, variables, secret and probes that the API server has stored.
 *
 *   pod and claim exist ─▶ bind ─▶ start ─▶ probe, and report readiness ─▶ deleted: SIGTERM ─▶ exit ─▶ remove the pod
 *
 * There are no containers, so the pod's addresses and mount paths are replaced by ports on 127.0.0.1 and by folders.
 * Probes run more often than the pod asks for, which gives a rollout the least time between two pods.
 */
import type { ChildProcess } from 'node:child_process';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { ConfigMap, EnvVar, PersistentVolumeClaim, Pod, Probe, Secret } from 'kubernetes-types/core/v1.d.ts';
import { CLIENT_PORT, MONITOR_PORT, PEER_PORT } from '../../../src/cli/manifests/deployment.ts';
import type { ControlPlane } from './control-plane.ts';
import { isRunning, killProgram, startProgram } from './programs.ts';
import { POLL_MS } from './wait.ts';

export const POD_PORTS = [PEER_PORT, CLIENT_PORT, MONITOR_PORT];
/** The mode that `fsGroup` gives to the root of a volume. */
const SHARED_VOLUME_MODE = 0o2775;

export interface Machine {
  namespace: string;
  /** The folder for volumes and logs. */
  home: string;
  /** Returns the folder that holds the `synod` command of an image. */
  imageFolder(image: string): string;
  /** Returns the port on 127.0.0.1 that stands for a port of a pod. */
  hostPort(pod: string, port: number): number;
}

/** The container of one pod object. A pod that the controller creates again has a new one. */
export interface Run {
  pod: string;
  volume: string;
  child: ChildProcess;
  isReady: boolean;
  hasStarted: boolean;
  /** The time at which the container was told to stop. */
  stoppedAt: number | undefined;
  /** The time of each probe's last success, or of the start. */
  passedAt: Map<string, number>;
}

export class Kubelet {
  /** What a real kubelet would have answered with a kill or a restart. No procedure may cause any of it. */
  readonly incidents: string[] = [];
  /** The names of the pods in the order of their starts. */
  readonly starts: string[] = [];
  /** The fewest pods that were ready at once. The caller may reset it. */
  readyMin = 0;
  readonly #plane: ControlPlane;
  readonly #machine: Machine;
  readonly #runs = new Map<string, Run>();
  readonly #loop: Promise<void>;
  #isStopping = false;

  constructor(plane: ControlPlane, machine: Machine) {
    this.#plane = plane;
    this.#machine = machine;
    this.#loop = this.#reconcileAll().catch((error: Error) => void this.incidents.push(String(error.stack)));
  }

  get runs(): Run[] {
    return [...this.#runs.values()];
  }

  /** Ends a pod's process for good, as if its volume could no longer be mounted. */
  async breakVolume(pod: string): Promise<void> {
    for (const run of this.runs.filter((each) => each.pod === pod)) {
      run.stoppedAt = performance.now();
      await killProgram(run.child);
    }
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#loop;
    await Promise.all(this.runs.map(({ child }) => killProgram(child)));
  }

  #call<T>(method: string, path: string, body?: object): Promise<T | undefined> {
    return this.#plane.call<T>(method, `namespaces/${this.#machine.namespace}/${path}`, body);
  }

  async #reconcileAll(): Promise<void> {
    while (!this.#isStopping) {
      const pods = await this.#call<{ items: Pod[] }>('GET', 'pods');
      await Promise.all((pods?.items ?? []).map((pod) => this.#reconcile(pod)));
      this.readyMin = Math.min(this.readyMin, this.runs.filter(({ isReady }) => isReady).length);
      await pause(POLL_MS);
    }
  }

  async #reconcile(pod: Pod): Promise<void> {
    const { name = '', uid = '', deletionTimestamp } = pod.metadata ?? {};
    const run = this.#runs.get(uid);
    if (deletionTimestamp !== undefined) return this.#terminate(pod, run);
    if (run === undefined) return this.#start(pod, name, uid);
    const wasReady = run.isReady;
    await this.#probe(pod, run);
    if (run.isReady !== wasReady) await this.#report(name, uid, run.isReady);
  }

  async #start(pod: Pod, name: string, uid: string): Promise<void> {
    const { volumes = [], containers = [] } = pod.spec ?? {};
    const claimName = volumes.find((volume) => volume.persistentVolumeClaim)?.persistentVolumeClaim?.claimName;
    const claim = await this.#call<PersistentVolumeClaim>('GET', `persistentvolumeclaims/${claimName}`);
    // The scheduler leaves a pod pending while its claim is missing or is being deleted.
    if (claim === undefined || claim.metadata?.deletionTimestamp !== undefined) return;
    const binding = { metadata: { name, uid }, target: { kind: 'Node', name: 'stand-in' } };
    if ((await this.#call('POST', `pods/${name}/binding`, binding)) === undefined) return;

    const [{ image = '', command = [], args = [], env = [], volumeMounts = [] }] = containers;
    const volume = join(this.#machine.home, `volume-${claim.metadata?.uid}`);
    if (mkdirSync(volume, { recursive: true }) !== undefined) chmodSync(volume, SHARED_VOLUME_MODE);
    const mounts = new Map<string, string>();
    for (const mount of volumeMounts) {
      const secret = volumes.find((each) => each.name === mount.name)?.secret;
      mounts.set(mount.mountPath, secret ? await this.#mountSecret(secret.secretName, secret.items, uid) : volume);
    }
    const localize = (text: string): string => this.#localize(text, name, mounts);
    const variables: NodeJS.ProcessEnv = { HOSTNAME: name, PATH: `${this.#machine.imageFolder(image)}:/usr/bin:/bin` };
    for (const variable of env) variables[variable.name] = localize(await this.#valueOf(variable));
    const child = startProgram([...command, ...args].map(localize), join(this.#machine.home, `${name}.log`), variables);
    const passedAt = new Map(['startup', 'liveness', 'readiness'].map((kind) => [kind, performance.now()]));
    const run: Run = { pod: name, volume, child, isReady: false, hasStarted: false, stoppedAt: undefined, passedAt };
    child.once('exit', (code, signal) => {
      if (run.stoppedAt === undefined && !this.#isStopping) this.incidents.push(`${name} exited: ${code ?? signal}`);
    });
    this.#runs.set(uid, run);
    this.starts.push(name);
    await this.#report(name, uid, false);
  }

  #localize(text: string, pod: string, mounts: ReadonlyMap<string, string>): string {
    const address = (of: string, port: string): string => `127.0.0.1:${this.#machine.hostPort(of, Number(port))}`;
    return text
      .replace(/([a-z]+-\d+)\.[a-z]+:(\d+)/g, (_, peer, port) => address(peer, port))
      .replace(/(?:0\.0\.0\.0|\[::\]):(\d+)/g, (_, port) => address(pod, port))
      .replace(/(?<=^|")\/[a-z]+/g, (path) => mounts.get(path) ?? path);
  }

  async #valueOf({ name, value, valueFrom }: EnvVar): Promise<string> {
    const source = valueFrom?.configMapKeyRef;
    const found = source
      ? (await this.#call<ConfigMap>('GET', `configmaps/${source.name}`))?.data?.[source.key]
      : value;
    if (found === undefined) throw new Error(`The variable ${name} has no value.`);
    return found;
  }

  async #mountSecret(name = '', items: readonly { key: string; path: string }[] = [], uid = ''): Promise<string> {
    const folder = join(this.#machine.home, `secret-${uid}`);
    const data = (await this.#call<Secret>('GET', `secrets/${name}`))?.data ?? {};
    mkdirSync(folder);
    for (const { key, path } of items) writeFileSync(join(folder, path), Buffer.from(data[key], 'base64'));
    return folder;
  }

  async #probe(pod: Pod, run: Run): Promise<void> {
    if (!isRunning(run.child)) {
      run.isReady = false;
      return;
    }
    const { startupProbe = {}, livenessProbe = {}, readinessProbe = {}, ports = [] } = pod.spec?.containers[0] ?? {};
    /** Returns undefined while a probe fails but has not reached its threshold. */
    const verdict = async (kind: string, probe: Probe): Promise<boolean | undefined> => {
      const { httpGet, timeoutSeconds = 1, periodSeconds = 10, failureThreshold = 3 } = probe;
      const port = ports.find(({ name }) => name === httpGet?.port)?.containerPort ?? Number(httpGet?.port);
      const url = `http://127.0.0.1:${this.#machine.hostPort(run.pod, port)}${httpGet?.path}`;
      if (await answers(url, 1000 * timeoutSeconds)) {
        run.passedAt.set(kind, performance.now());
        return true;
      }
      const failingMs = performance.now() - (run.passedAt.get(kind) ?? 0);
      return failingMs < 1000 * periodSeconds * (failureThreshold - 1) ? undefined : false;
    };
    const isAlive = await (run.hasStarted ? verdict('liveness', livenessProbe) : verdict('startup', startupProbe));
    if (isAlive === false) this.incidents.push(`${run.pod} failed the probe that restarts it`);
    run.hasStarted ||= isAlive === true;
    if (run.hasStarted) run.isReady = (await verdict('readiness', readinessProbe)) ?? run.isReady;
  }

  async #report(name: string, uid: string, isReady: boolean): Promise<void> {
    const lastTransitionTime = new Date().toISOString();
    const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False', lastTransitionTime }];
    await this.#call('PATCH', `pods/${name}/status`, { metadata: { uid }, status: { phase: 'Running', conditions } });
  }

  async #terminate(pod: Pod, run: Run | undefined): Promise<void> {
    const { name, uid = '', deletionGracePeriodSeconds = 0 } = pod.metadata ?? {};
    if (run === undefined || !isRunning(run.child)) {
      this.#runs.delete(uid);
      await this.#call('DELETE', `pods/${name}`, { gracePeriodSeconds: 0, preconditions: { uid } });
    } else if (run.stoppedAt === undefined) {
      run.stoppedAt = performance.now();
      run.isReady = false;
      run.child.kill('SIGTERM');
    } else if (performance.now() - run.stoppedAt > 1000 * deletionGracePeriodSeconds) {
      this.incidents.push(`${name} did not stop within its grace period`);
      await killProgram(run.child);
    }
  }
}

async function answers(url: string, timeoutMs: number): Promise<boolean> {
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(timeoutMs) });
    await response.arrayBuffer();
    return response.ok;
  } catch {
    return false;
  }
}
