/** A node that does not vote says why, for whom it waits, and what to do. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { LinkStatus } from '../../../../src/api/status/status.ts';
import { warnWhileRejoining } from '../../../../src/coordinator/identity/rejoin-warning.ts';
import { FIRST_START } from '../../../../src/storage/datadir/node-metadata.ts';

const test = suite('coordinator/identity/rejoin-warning');

type Link = Pick<LinkStatus, 'node' | 'state' | 'reason'>;

/** The first notice. */
function notice(
  links: Link[],
  path?: string,
  isRolledBack = false,
  isUnverified = true,
  doubt = 'its directory is a copy',
  excludedIds: number[] = [],
): Promise<string> {
  // The notice itself keeps no process alive.
  const alive = setInterval(() => {}, 1000);
  return new Promise((resolve) => {
    const node = {
      links,
      status: () => ({
        shards: [
          { leader: 1, role: 'follower' as const },
          { leader: 0, role: 'rejoining' as const },
        ],
      }),
      warn: (text: string) => {
        end();
        clearInterval(alive);
        resolve(text);
      },
    };
    const end = warnWhileRejoining(
      node,
      { isUnverified, isRolledBack, unverifiedReason: doubt, isReplacement: !isUnverified },
      path,
      1,
      { awaitedIds: [], excludedIds },
    );
  });
}

test('a copy names an absent member even if an earlier synod accept has excluded it', async () => {
  const links: Link[] = [2, 3].map((node) => ({ node, state: 'down', reason: 'unreachable' }));
  assert.match(await notice(links, './data', false, true, undefined, [3]), 'run synod accept ./data --without 2,3,');
});

test('the warning names the absent members and synod accept', async () => {
  const text = await notice(
    [
      { node: 2, state: 'up', reason: '' },
      { node: 3, state: 'down', reason: 'unreachable' },
    ],
    './data',
  );
  assert.match(text, /does not vote yet: its directory is a copy. It is waiting for node 3 to start./);
  assert.match(text, /run synod accept .\/data --without 3,/);
});

test('members that know this node with another directory get a different remedy', async () => {
  const text = await notice(
    [{ node: 3, state: 'down', reason: 'wrongIncarnation' }],
    './data',
    false,
    true,
    FIRST_START,
  );
  assert.match(text, /known to node 3 with another directory. .*lostReplicas: 'rejoin'/);
});

test('a copy is not told to empty its own directory, because the peer may be the one that was refused', async () => {
  const text = await notice([{ node: 3, state: 'down', reason: 'wrongIncarnation' }], './data');
  assert.match(text, 'Stop the node that the log calls refused');
  assert.not.match(text, 'start with an empty one');
});

test('the warning explains that no leader is possible if most disks were rolled back', async () => {
  const text = await notice([{ node: 3, state: 'up', reason: '' }], './data', true);
  assert.match(
    text,
    /were not rolled back. Restore newer disks. If that is not possible, .* synod accept .\/data --without none,/,
  );
});

test('a node that lost its log names the members that it waits for', async () => {
  const text = await notice([{ node: 4, state: 'down', reason: 'unreachable' }], './data', false, false);
  assert.match(text, /lost its log .* waits for node 4. Start node 4 .*synod recover/);
});

test('a node that lost its log and has all its links says what two such voters must do', async () => {
  assert.match(
    await notice([{ node: 4, state: 'up', reason: '' }], './data', false, false),
    /wait for each other; use synod member replace/,
  );
});

test('a node with in-memory logs gives no advice that needs a directory', async () => {
  for (const state of ['up', 'down'] as const) {
    const text = await notice([{ node: 4, state, reason: '' }], undefined, false, false);
    assert.match(text, /stop all nodes at once/);
    assert.not.match(text, /directory|synod recover/);
  }
});

test('shards are not inspected while all members are up', async () => {
  let looks = 0;
  await new Promise<void>((resolve) => {
    const alive = setInterval(() => {}, 1000);
    const end = warnWhileRejoining(
      {
        get links() {
          looks += 1;
          if (looks === 3) {
            end();
            clearInterval(alive);
            resolve();
          }
          return [];
        },
        status: () => assert.unreachable('nothing is asked of the shards') as never,
        warn: () => assert.unreachable('nothing is amiss'),
      },
      { isUnverified: false, isRolledBack: false, unverifiedReason: '' },
      undefined,
      1,
    );
  });
});

test('members are not called absent while the links come back after a rollback', async () => {
  const directory = { isUnverified: false, isRolledBack: false, unverifiedReason: '' };
  const links: Link[] = [2, 3].map((node) => ({ node, state: 'down', reason: '' }));
  const alive = setInterval(() => {}, 1000);
  const text = await new Promise<string>((resolve) => {
    const warn = (warning: string): void => {
      for (const timer of [alive, reconnecting]) clearInterval(timer);
      end();
      resolve(warning);
    };
    const end = warnWhileRejoining({ links, status: () => ({ shards: [] }), warn }, directory, './data', 1);
    // This timer fires just after the first notice is due.
    const reconnecting = setInterval(() => Object.assign(links[0], { state: 'up' }), 1);
    Object.assign(directory, { isUnverified: true, isRolledBack: true, unverifiedReason: 'its disk was rolled back' });
  });
  assert.match(text, 'run synod accept ./data --without 3,');
});

test.run();
