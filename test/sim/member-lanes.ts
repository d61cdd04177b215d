/**
 * Connects the lanes (request queues) of simulated clients to a member. A client either follows the leader, or stays
 * with its own node, which forwards its requests.
 */

import type { MemberIndex } from '../../src/base/types.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import type { SimClient } from './sim-client.ts';

/** Connects a client's request queues to a group of member `index`, unless the client belongs to another node. */
export function addLanes(host: GroupRunner, index: MemberIndex, { home, lanes }: SimClient): void {
  if (home >= 0 && home !== index) return;
  for (const lane of lanes) {
    const ring = lane.rings[index] as SharedArrayBuffer;
    host.addLane(new LaneServer(lane.laneId, lane.lane, ring, home >= 0));
  }
}

/** Disconnects the request queues of a client that has died. */
export function removeLanes(host: GroupRunner, { lanes }: SimClient): void {
  for (const { laneId } of lanes) host.removeLane(laneId);
}
