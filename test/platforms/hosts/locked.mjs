// Uses two entry points of Synod together, which fails if a bundler copies one of them.
import { kv, openCluster } from 'synod';
import { lock } from 'synod/recipes';

const cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 1 });
const held = await lock(cluster, 'job');
await kv(cluster).put('job', 'done', { held });
await held.release();
console.log((await kv(cluster).get('job')).value);
await cluster.close();
