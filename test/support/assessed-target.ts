/** A fake node that assesses its own health, as `synod status` and `synod top` expect. */
import type { NodeStatus } from '../../src/api/status/status.ts';
import { Monitor } from '../../src/server/monitor/monitor.ts';
import { observeNode } from '../../src/server/monitor/observe.ts';
import { FakeTarget } from '../unit/handles/fake-target.ts';

const MEMORY = { usedBytes: 0, limitBytes: 0, isFull: false };
const FIGURES = { p50: null, p99: null, lost: null, free: null };

/** Its overview follows from its status alone, as if no peer had reported. */
export class AssessedTarget extends FakeTarget {
  readonly assess = async (): Promise<object> => {
    const status = { memory: MEMORY, ...this.state } as unknown as NodeStatus;
    const ids = [status.id, ...status.links.map(({ node }) => node)].sort();
    const observe = () => observeNode(status, ids, [], { address: '' }, FIGURES);
    return new Monitor({ cluster: '', kind: 'node', self: ids.indexOf(status.id), canBreak: false, observe }).look(
      Date.now(),
    );
  };
}
