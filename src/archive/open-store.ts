/** Chooses the store for the location of an archive. */
import { resolve } from 'node:path';
import { SynodError } from '../base/errors.ts';
import { DirectoryStore } from './directory-store.ts';
import { BucketStore } from './s3/bucket-store.ts';
import type { Environment } from './s3/location.ts';
import type { ArchiveStore } from './store.ts';

/** A single letter is a drive of Windows. */
const SCHEME = /^\s*([a-z][a-z\d+]+):\//i;

/** True if the location looks like a URL, and so may contain a password. */
export const hasScheme = (location: string): boolean => SCHEME.test(location);

/**
 * Checks the form of the location and of the `AWS_` variables, and contacts nothing. A process should open one store
 * and keep it (see `storeUntil`), because each store on a hung mount occupies a thread of Node's pool.
 *
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if the location is malformed, or a bucket has no keys. The message does not
 * repeat a malformed location, which may contain a password.
 */
export function openStore(location: string, environment: Environment = process.env): ArchiveStore {
  if (location.startsWith('s3://')) return new BucketStore(location, environment);
  const scheme = SCHEME.exec(location)?.[1];
  if (scheme === undefined && location.trim() !== '') return new DirectoryStore(resolve(location));
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `archive ${scheme === undefined ? 'is empty' : `begins with "${scheme}:"`}. Give a path or s3://bucket/prefix. ` +
      'For a store other than Amazon S3, put its address in AWS_ENDPOINT_URL.',
  );
}
