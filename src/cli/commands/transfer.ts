/** `synod transfer`: asks the leader of a shard to transfer leadership to another node. */
import { GROUPS_MAX, NODE_ID_MAX } from '../../base/limits.ts';
import { CLIENT_FLAGS, clientOf } from '../args/client-flags.ts';
import type { Command } from '../args/dispatch.ts';
import { EXIT_OK, REQUEST_EXITS } from '../args/exit-codes.ts';
import { type Call, parseIndex } from '../args/flags.ts';

export const TRANSFER: Command = {
  words: '<shard> <node>',
  summary: 'Asks the leader of a shard to transfer leadership to another node. synod status shows the result.',
  examples: ['synod transfer 0 2'],
  flags: CLIENT_FLAGS,
  exits: REQUEST_EXITS,
  run: runTransfer,
};

async function runTransfer({ values, words }: Call): Promise<number> {
  const shard = parseIndex('<shard>', words[0], GROUPS_MAX - 1);
  const to = parseIndex('<node>', words[1], NODE_ID_MAX);
  await (await clientOf(values)).post('/transfer', { shard, to }, new Uint8Array(0));
  console.log(
    values['json'] === true ? JSON.stringify({ shard, to }) : `shard ${shard}: requested a transfer to node ${to}`,
  );
  return EXIT_OK;
}
