import { inspect } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DirectoryStore } from '../../../src/archive/directory-store.ts';
import { openStore } from '../../../src/archive/open-store.ts';
import { parseLocation } from '../../../src/archive/s3/location.ts';
import { isArchive } from '../../../src/archive/timeline.ts';
import { KEYS } from '../../support/bucket-server.ts';
import { failureOf } from '../../support/store-contract.ts';

const test = suite('archive/open-store');
const LOCAL = { ...KEYS, AWS_ENDPOINT_URL: 'http://127.0.0.1:1' };

test('any path is a directory', () => {
  for (const path of ['archive', './s3', '/srv/a b/c:d', 'D:/archive', '//server/share/archive'])
    assert.instance(openStore(path, {}), DirectoryStore, path);
});

test('a malformed location or variable is refused with its remedy, and is not repeated', async () => {
  const cases: [string, Record<string, string>, string][] = [
    ['', {}, 'is empty'],
    ['https://user:hidden@example.com/b', {}, 'put its address in AWS_ENDPOINT_URL'],
    ['S3://bucket', {}, 'Give a path or s3://bucket/prefix'],
    ['s3:/bucket', {}, 'Give a path or s3://bucket/prefix'],
    ...['', 'key:hidden@b/p', 'b//p', 'b/../p', 'b/p q', 'b/p?secret=hidden', 'b:9000/p'].map(
      (rest): [string, Record<string, string>, string] => [`s3://${rest}`, {}, 'not of the form s3://bucket/prefix'],
    ),
    ['s3://b', { AWS_ACCESS_KEY_ID: '' }, 'AWS_ACCESS_KEY_ID is not set'],
    ['s3://b', { AWS_SECRET_ACCESS_KEY: '' }, 'AWS_SECRET_ACCESS_KEY is not set'],
    ['s3://b', { AWS_SESSION_TOKEN: 'hidden\n' }, 'AWS_SESSION_TOKEN contains a space, a line break'],
    ['s3://b', { AWS_REGION: 'example.com/hidden' }, 'AWS_REGION is not'],
    ...['localhost:9000', 'http://key:hidden@127.0.0.1', 'http://127.0.0.1/?hidden', 'hidden'].map(
      (AWS_ENDPOINT_URL): [string, Record<string, string>, string] => ['s3://b', { AWS_ENDPOINT_URL }, 'URL is not'],
    ),
  ];
  for (const [location, variables, text] of cases) {
    const error = await failureOf(() => openStore(location, { ...LOCAL, ...variables }));
    assert.is(error.code, 'ERR_SYNOD_CONFIG');
    assert.match(error.message, text);
    assert.not.match(inspect(error), /hidden|MadeUp/);
  }
});

test('log inspect takes any URL for an archive, so that it is not repeated as a missing directory', () => {
  for (const url of ['s3://b/p', 'S3://key:hidden@b', 'https://user:hidden@example.com/b'])
    assert.ok(isArchive(url), url);
  for (const path of ['node-1', 'D:/node-1', './https://node-1']) assert.not(isArchive(path), path);
});

test('Amazon gets the bucket in the host name unless it has a dot, and other stores get it in the path', () => {
  const cases: [string, Record<string, string>, string][] = [
    ['s3://shop', {}, 'https://shop.s3.us-east-1.amazonaws.com '],
    ['s3://shop/a/b/', { AWS_DEFAULT_REGION: 'eu-west-1' }, 'https://shop.s3.eu-west-1.amazonaws.com a/b/'],
    ['s3://my.shop/a', { AWS_REGION: 'eu-west-2' }, 'https://s3.eu-west-2.amazonaws.com/my.shop a/'],
    ['s3://shop/a?credentials=sdk', LOCAL, 'http://127.0.0.1:1/shop a/'],
    ['s3://shop', { ...LOCAL, AWS_ENDPOINT_URL_S3: 'https://example.com/s3/' }, 'https://example.com/s3/shop '],
  ];
  for (const [location, variables, expected] of cases) {
    const { url, prefix, usesSdk } = parseLocation(location, variables);
    assert.equal([`${url} ${prefix}`, usesSdk], [expected, location.includes('?')]);
  }
});

test.run();
