/** `If-Match` and `If-None-Match` as in RFC 9110, section 13.1. A key's entity tag is its revision in quotes. */
import type { IncomingMessage } from 'node:http';
import { HttpError } from '../http-error.ts';

/**
 * A parsed `If-Match` or `If-None-Match` header: `*`, or the key revisions that it lists, in ascending order. Entity
 * tags that are not revision numbers can never match, and are left out.
 */
export type Tags = '*' | readonly number[];

export interface Preconditions {
  match: Tags | undefined;
  noneMatch: Tags | undefined;
}

/**
 * The maximum number of entity tags in a header. It is small because a conditional write proposes one command per
 * listed revision.
 */
const TAGS_MAX = 32;

/** @throws {HttpError} 400 if a header is malformed. */
export function readPreconditions({ headers }: IncomingMessage): Preconditions {
  return {
    match: parseTags('If-Match', headers['if-match'], false),
    noneMatch: parseTags('If-None-Match', headers['if-none-match'], true),
  };
}

export const matches = (tags: Tags, revision: number): boolean => tags === '*' || tags.includes(revision);

function parseTags(name: string, header: string | undefined, acceptsWeak: boolean): Tags | undefined {
  if (header === undefined || header === '*') return header;
  const tag = /[ \t,]*(W\/)?"([^" ]*)"[ \t]*(?:,[ \t,]*|$)/y;
  const revisions = new Set<number>();
  do {
    const [, weak, opaque] = tag.exec(header) ?? [];
    if (opaque === undefined || revisions.size === TAGS_MAX) {
      const expected = `* or up to ${TAGS_MAX} entity tags in quotes, such as "7"`;
      throw new HttpError(400, `Invalid ${name}: expected ${expected}, got ${header.slice(0, 100)}`);
    }
    const isRevision = /^[1-9]\d*$/.test(opaque) && Number.isSafeInteger(Number(opaque));
    if (isRevision && (acceptsWeak || weak === undefined)) revisions.add(Number(opaque));
  } while (tag.lastIndex < header.length);
  return [...revisions].sort((one, other) => one - other);
}
