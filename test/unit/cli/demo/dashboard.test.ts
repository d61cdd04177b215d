import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { obey } from '../../../../src/cli/demo/dashboard.ts';

const test = suite('cli/demo/dashboard');

test("dashboard actions kill a replica's workers, cut or restore a link, and transfer a shard", () => {
  const done: string[] = [];
  const workers = [0, 0, 1].map((replica, worker) => ({ replica, worker }));
  const cluster = {
    status: () => ({ workers }) as never,
    terminateWorker: (replica: number, worker: number) => done.push(`end ${replica} ${worker}`),
    setLink: (one: number, other: number, isUp: boolean) => done.push(`link ${one} ${other} ${isUp}`),
    transferLeadership: (shard: number, replica: number) => done.push(`hand ${shard} to ${replica}`),
  };
  obey(cluster, { kind: 'kill', node: 0 });
  obey(cluster, { kind: 'transfer', shard: 3, node: 1 });
  obey(cluster, { kind: 'cut', node: 0, other: 2 });
  obey(cluster, { kind: 'join', node: 0, other: 2 });
  assert.equal(done, ['end 0 0', 'end 0 1', 'hand 3 to 1', 'link 0 2 false', 'link 0 2 true']);
});

test.run();
