/** How a node's time zone gives way to its peers, and becomes final. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { AnnouncedMachine } from '../../../../src/api/machine-identity.ts';
import type { Zone } from '../../../../src/coordinator/rollout/machine-file.ts';
import { ZoneAgreement } from '../../../../src/coordinator/rollout/machine-zone-agreement.ts';

const test = suite('coordinator/rollout/machine-zone-agreement');

const machineIn = (timeZone: string | undefined, isZoneOpen = false) =>
  ({ kind: 'user', version: 1, timeZone, isZoneOpen }) as AnnouncedMachine;

function nodeIn(timeZone: string, isZoneOpen: boolean) {
  const warnings: string[] = [];
  const deployment = {
    announced: machineIn(timeZone, isZoneOpen),
    noteZone(zone: Zone) {
      this.announced = machineIn(zone.timeZone, zone.isZoneOpen);
    },
  };
  return { deployment, warnings, zone: new ZoneAgreement(deployment as never, (text) => warnings.push(text)) };
}

test('an open zone gives way to a final one, and to an open one that sorts later', () => {
  const { zone, deployment } = nodeIn('Europe/Paris', true);
  const peers = [machineIn('Asia/Tokyo', true), machineIn('UTC', true), machineIn('Asia/Tokyo'), machineIn('UTC')];
  assert.equal(
    peers.map((peer) => zone.adopt(peer)),
    [false, true, true, false],
  );
  assert.equal(deployment.announced, machineIn('Asia/Tokyo'));
});

test('an open zone becomes final once every member was heard, or with one member whose zone is final', () => {
  const { zone, deployment } = nodeIn('UTC', true);
  const open = machineIn('UTC', true);
  const kv = { kind: 'kv', version: 0 } as AnnouncedMachine;
  assert.not(zone.canSettle([open, open, undefined]));
  assert.not(zone.canSettle([kv, kv]));
  assert.ok(zone.canSettle([open, kv]));
  assert.ok(zone.canSettle([machineIn('Asia/Tokyo', true), machineIn('Asia/Tokyo', true)]));
  assert.ok(zone.canSettle([machineIn('UTC'), undefined, undefined]));
  zone.settle();
  assert.equal(deployment.announced, machineIn('UTC'));
  assert.not(zone.canSettle([open]));
});

test('new nodes end in one zone, in whichever order their first handshakes arrive', () => {
  const ordersOf = (items: number[][]): number[][][] =>
    items.length === 0
      ? [[]]
      : items.flatMap((item, i) => ordersOf(items.filter((_, j) => j !== i)).map((rest) => [item, ...rest]));
  const pairs = [0, 1, 2].flatMap((to) => [1, 2].map((step) => [to, (to + step) % 3]));
  for (const second of ['Asia/Tokyo', 'Europe/Paris']) {
    for (const order of ordersOf(pairs)) {
      const nodes = ['Asia/Tokyo', second, 'UTC'].map((name) => nodeIn(name, true));
      const first = nodes.map(({ deployment }) => deployment.announced);
      const heard = nodes.map((): AnnouncedMachine[] => []);
      for (const [to, from] of order) {
        const { zone } = nodes[to];
        heard[to][from] = first[from];
        zone.adopt(first[from]);
        if (zone.canSettle([1, 2].map((step) => heard[to][(to + step) % 3]))) zone.settle();
      }
      for (const { deployment } of nodes) assert.equal(deployment.announced, machineIn('UTC'));
    }
  }
});

test('final zones that differ cause one warning', () => {
  const { zone, warnings } = nodeIn('UTC', false);
  const peer = machineIn('Asia/Tokyo');
  zone.compare(2, machineIn('Europe/Paris', true), undefined);
  zone.compare(2, peer, undefined);
  zone.compare(2, peer, peer);
  assert.is(warnings.length, 1);
  assert.match(warnings[0], 'Node 2 runs the machine in the time zone Asia/Tokyo, and this node in UTC.');
});

test.run();
