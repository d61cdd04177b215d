/** How clients reach a simulated member: by lanes that come and go with leadership, or as those of a node, which forwards. */

import { crc32c } from '../../src/base/crc32c.ts';
import { FORWARD_RUN_BYTES } from '../../src/base/limits.ts';
import type { MemberIndex } from '../../src/base/types.ts';
import { makePortableBulk } from '../../src/platform/memory/bulk-copy.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import { Forwarding } from '../../src/replica/requests/forwarding.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import type { Transport } from '../../src/transport/transport.ts';
import type { SimClient } from './sim-client.ts';

/** Four runs: a queue of the real size costs more to make than a life. */
const QUEUE_BYTES = 4 * FORWARD_RUN_BYTES;

/** Connects the lanes of a client to a group of member `index`, unless the client lives elsewhere. */
export function addLanes(host: GroupRunner, index: MemberIndex, { home, lanes }: SimClient): void {
  if (home >= 0 && home !== index) return;
  for (const lane of lanes) {
    const ring = lane.rings[index] as SharedArrayBuffer;
    host.addLane(new LaneServer(lane.laneId, lane.lane, ring, home >= 0));
  }
}

/** The client is gone. */
export function removeLanes(host: GroupRunner, { lanes }: SimClient): void {
  for (const { laneId } of lanes) host.removeLane(laneId);
}

/** What a member in its life `serial` does for the clients of its own process while another leads. */
export function makeDesk(driver: GroupDriver, transport: Transport, clockMs: Float64Array, serial: number): Forwarding {
  const { configuration } = driver.replica.state;
  return new Forwarding({
    groupId: driver.groupId,
    self: configuration.self,
    epoch: configuration.epoch,
    transport,
    bulk: makePortableBulk(crc32c),
    clockMs,
    driver,
    memberCount: configuration.nodeIds.length,
    serial,
    queueBytes: QUEUE_BYTES,
  });
}
