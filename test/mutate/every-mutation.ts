/** Collects the mutations of all areas. */
import { CLIENT_MUTATIONS } from './client-mutations.ts';
import { COPY_MUTATIONS } from './copy-mutations.ts';
import { DISTANCE_MUTATIONS } from './distance-mutations.ts';
import { EPOCH_MUTATIONS } from './epoch-mutations.ts';
import { FOUND_MUTATIONS } from './found-mutations.ts';
import { GRANT_MUTATIONS } from './grant-mutations.ts';
import { INPUT_MUTATIONS } from './input-mutations.ts';
import { LINK_MUTATIONS } from './link-mutations.ts';
import { MESSAGE_MUTATIONS } from './message-mutations.ts';
import type { Mutation } from './mutation.ts';
import { MUTATIONS } from './mutations.ts';
import { OUTDATED_MUTATIONS } from './outdated-mutations.ts';
import { RESHARD_MUTATIONS } from './reshard-mutations.ts';
import { REST_MUTATIONS } from './rest-mutations.ts';
import { RULES_MUTATIONS } from './rules-mutations.ts';
import { STORY_MUTATIONS } from './story-mutations.ts';
import { TRANSPORT_MUTATIONS } from './transport-mutations.ts';

export const EVERY_MUTATION: readonly Mutation[] = [
  ...MUTATIONS,
  ...EPOCH_MUTATIONS,
  ...TRANSPORT_MUTATIONS,
  ...CLIENT_MUTATIONS,
  ...LINK_MUTATIONS,
  ...DISTANCE_MUTATIONS,
  ...REST_MUTATIONS,
  ...GRANT_MUTATIONS,
  ...OUTDATED_MUTATIONS,
  ...STORY_MUTATIONS,
  ...RESHARD_MUTATIONS,
  ...RULES_MUTATIONS,
  ...COPY_MUTATIONS,
  ...INPUT_MUTATIONS,
  ...FOUND_MUTATIONS,
  ...MESSAGE_MUTATIONS,
];
