/**
 * Tracks which machine each member runs, and tells the workers when all run the same, so that their leaders may switch.
 *
 *   link up ─▶ announcement (a news note) ─▶ all equal ─▶ workers: agreed ─▶ switch applied ─▶ machine.json, status
 */
import type { MachineStatus } from '../api/status.ts';
import { type MachineDeployment, machineLabel } from './machine-deployment.ts';

export interface RolloutPorts {
  shards: number;
  /** The ids of the other members; empty for an in-process cluster. */
  others(): readonly number[];
  send(nodeId: number, bytes: Uint8Array): void;
  tellWorkers(isAgreed: boolean): void;
  warn(text: string): void;
}

type Announced = MachineDeployment['announced'];

const PREFIX = Buffer.from('{"machine":');

export class MachineRollout {
  readonly #deployment: MachineDeployment;
  readonly #ports: RolloutPorts;
  /** Kept while a member is down, and forgotten when it returns, because it may then run other code. */
  readonly #members = new Map<number, Announced>();
  readonly #active: number[];

  constructor(deployment: MachineDeployment, ports: RolloutPorts) {
    this.#deployment = deployment;
    this.#ports = ports;
    this.#active = new Array<number>(ports.shards).fill(0);
  }

  onLinkUp(nodeId: number): void {
    this.#members.delete(nodeId);
    this.update();
    if (this.#deployment.announced.kind !== 'kv') this.#announce(nodeId, true);
  }

  /** Returns false if the note is not an announcement. */
  onNews(nodeId: number, bytes: Uint8Array): boolean {
    if (Buffer.compare(bytes.subarray(0, PREFIX.length), PREFIX) !== 0) return false;
    let note: { machine: Announced; wantsReply: boolean };
    try {
      note = JSON.parse(Buffer.from(bytes).toString());
    } catch {
      return true;
    }
    if (typeof note.machine?.version !== 'number') return true;
    if (!this.#members.has(nodeId)) this.#compare(nodeId, note.machine);
    this.#members.set(nodeId, note.machine);
    if (note.wantsReply) this.#announce(nodeId, false);
    this.update();
    return true;
  }

  /** `ask` makes the monitor of an earlier release take the note for a harmless status request. */
  #announce(nodeId: number, wantsReply: boolean): void {
    this.#ports.send(
      nodeId,
      Buffer.from(JSON.stringify({ machine: this.#deployment.announced, wantsReply, ask: true })),
    );
  }

  #compare(nodeId: number, theirs: Announced): void {
    const own = this.#deployment.announced;
    if (theirs.kind !== own.kind || (theirs.name ?? own.name) !== (own.name ?? theirs.name))
      this.#ports.warn(
        `Node ${nodeId} runs ${machineLabel(theirs)}, but this node runs ${machineLabel(own)}. Stop the wrong one.`,
      );
    else if (theirs.optionsHash !== own.optionsHash)
      this.#ports.warn(`Node ${nodeId} has other machineOptions than this node. Give all members the same.`);
  }

  /** Call it whenever the members may have changed. */
  update(): void {
    const own = JSON.stringify(this.#deployment.announced);
    const isAgreed = this.#ports.others().every((id) => JSON.stringify(this.#members.get(id)) === own);
    if (isAgreed === this.#deployment.isAgreed) return;
    this.#deployment.isAgreed = isAgreed;
    if (this.#deployment.announced.version > 0) this.#ports.tellWorkers(isAgreed);
  }

  onActive(shard: number, version: number): void {
    this.#active[shard] = Math.max(this.#active[shard], version);
    try {
      this.#deployment.noteActive(version);
    } catch (error) {
      // The log and the snapshots refuse older code too, only later.
      this.#ports.warn(`Machine version ${version} cannot be recorded in the data directory: ${String(error)}`);
    }
  }

  /** True while a switch that all members agree on has not been applied to the shard here. */
  isSwitching(shard: number): boolean {
    return this.#deployment.isAgreed && this.#active[shard] < this.#deployment.announced.version;
  }

  /** The `machine` field of `status()`; absent for the kv machine. */
  get status(): { machine?: MachineStatus } {
    const { kind, name, version } = this.#deployment.announced;
    if (kind === 'kv') return {};
    const members = this.#ports.others().map((id) => ({ id, version: this.#members.get(id)?.version ?? null }));
    return { machine: { name: name ?? null, version, activeVersion: Math.min(...this.#active), members } };
  }
}
