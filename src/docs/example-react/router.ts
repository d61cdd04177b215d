import { initTRPC, TRPCError } from '@trpc/server';
import { SynodError } from 'synod';
import { z } from 'zod';
import type { User } from './auth.ts';
import { db } from './db.ts';

/** Passes on refusals, marks the calls that may be repeated, and hides all other errors from the browser. */
export function explain({ code, message, cause }: TRPCError) {
  if (cause instanceof z.ZodError) return { reason: code, message: z.prettifyError(cause) };
  if (cause instanceof SynodError) {
    // List your own codes, because a library's error can have a code too, and its message can quote stored data.
    if (['TAKEN', 'NOT_YOURS'].includes(`${cause.machineCode}`))
      return { reason: cause.machineCode, message: cause.message };
    if (cause.code === 'ERR_SYNOD_ID_USED') return { reason: 'CONFLICT', message: 'Another command has this id.' };
    if (cause.retryable || cause.code === 'ERR_SYNOD_OUTCOME_UNKNOWN' || cause.code === 'ERR_SYNOD_CLOSED')
      return { reason: 'UNAVAILABLE', message: 'The service does not answer.' };
  }
  return { reason: code, message: code === 'INTERNAL_SERVER_ERROR' ? 'Something went wrong.' : message };
}

const t = initTRPC.context<{ user: User }>().create({
  errorFormatter({ shape, error }) {
    const { reason, message } = explain(error);
    return { code: shape.code, message, data: { reason } };
  },
});

/** Synod does not check who may use a key, so every procedure must get its key here. */
function keyOf(user: User, room: number) {
  if (room === 10 && !user.isManager) throw new TRPCError({ code: 'FORBIDDEN', message: 'This room is for managers.' });
  return `{${encodeURIComponent(user.team)}}room:${room}` as const;
}

const id = z.string().min(1).max(64);
const room = z.int().min(1).max(10);
const topic = z.string().trim().min(1).max(100);

export const router = t.router({
  room: t.procedure
    .input(room)
    .subscription(({ ctx: { user }, input, signal }) => db.subscribe(keyOf(user, input), null, { signal })),
  book: t.procedure
    .input(z.object({ id, room, topic }))
    .mutation(({ ctx: { user }, input: { id, room, topic } }) =>
      db.propose(keyOf(user, room), { type: 'book', by: user.name, topic }, { id }),
    ),
  release: t.procedure
    .input(z.object({ id, room }))
    .mutation(({ ctx: { user }, input: { id, room } }) =>
      db.propose(keyOf(user, room), { type: 'release', by: user.name }, { id }),
    ),
});
