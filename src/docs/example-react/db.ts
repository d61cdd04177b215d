import { openCluster } from 'synod';
import machine from './rooms.ts';

export const db = await openCluster({ machine, directory: './data', replicas: 1, shards: 2 });
