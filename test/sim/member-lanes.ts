/** How clients reach a simulated member: by lanes that come and go with leadership, or as those of a node, which forwards. */

import type { MemberIndex } from '../../src/base/types.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import type { SimClient } from './sim-client.ts';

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
