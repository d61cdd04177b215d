/**
 * The resharding that must end before a node opens: an attempt that was prepared before a restart, and a change that
 * `reshard: true` asks for.
 */

import { machineLabel } from '../../api/machine-identity.ts';
import type { NodeConfig, StoredLayout } from '../../config/index.ts';
import { CHOSEN_SHARDS } from '../../config/resolve.ts';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import type { ReshardNotice, ReshardWish } from '../../coordinator/membership/description.ts';
import { type MachineDeployment, prepareMachine } from '../../coordinator/rollout/machine-deployment.ts';
import { mintId } from '../../storage/datadir/files.ts';
import type { HeldDirectory } from '../../storage/datadir/lock.ts';
import { finishGeneration } from '../../storage/datadir/node-generation.ts';
import { readNodeFile } from '../../storage/datadir/stored-formats.ts';
import type { TlsCertificates } from '../../transport/tls/certificates.ts';
import { changeFrom, configFor, type DurableConfig, presentLayout, wishFor } from './node-layout.ts';
import { NodeResharding } from './reshard-node.ts';

export interface StartPorts {
  material: TlsCertificates | undefined;
  /** Opens the node without callers, in a directory whose lock the caller keeps. Its probe answers include `notice`. */
  start(
    config: NodeConfig,
    machine: MachineDeployment,
    held: HeldDirectory,
    notice: () => ReshardNotice,
  ): Promise<NodeCoordinator>;
  /** Shows the progress in the answers of `/readyz`. */
  show(text: string): void;
}

/** Completes or abandons an interrupted change, and then converts the directory if it cannot serve as it is. */
export async function reshardAtStart(config: DurableConfig, held: HeldDirectory, ports: StartPorts): Promise<void> {
  const { directory } = config;
  finishGeneration(directory);
  const run = mintId();
  let wish: ReshardWish | undefined;
  const warn = (text: string): void => config.logger?.warn({}, text);
  const change = (from: number): NodeResharding =>
    new NodeResharding(config, { ...ports, warn, wish: () => wish }, held, run, from);
  const stored = readNodeFile(directory);
  if (stored?.prepared !== undefined) await change(stored.shards).resume(stored.prepared);
  if (config.reshard !== true) return;
  const layout = await presentLayout(config, ports.material);
  // An open count was that of the directory, which the interrupted change may just have replaced.
  if (CHOSEN_SHARDS in config && layout?.shards !== config.shards) return;
  // Spare WALs do not keep the node from serving, so it drops them as with `reshard: 'rolling'`.
  if ([undefined, 'fewer logs'].includes(changeFrom(layout, config))) return;
  // The user's `canLead` may not allow any leader before the application has opened its node.
  const old = { ...configFor(layout as StoredLayout, config), canLead: undefined };
  for (let isDone = false; !isDone;) {
    const machine = await prepareMachine(config, true);
    const before = machine.announced;
    const attempt = change(old.shards);
    wish = wishFor(config, machineLabel(machine.machine.identity), true);
    attempt.ask(wish.machine);
    const notice = (): ReshardNotice => ({ wish, reshard: attempt.report });
    isDone = await attempt.attempt(await ports.start(old, machine, { ...held, release: () => {} }, notice), before);
  }
}
