/** `synod/client`: the typed store and the recipes' handle over HTTP, without loading the engine; re-exports only. */
export { SynodError } from '../base/errors.ts';
export { bytes, type Codec, json, type Schema, text } from '../store/codecs.ts';
export { kv, type StoreOptions } from '../store/open-store.ts';
export { structured } from '../store/structured.ts';
export type * from '../store/types.ts';
export { Client, type ClientOptions, openClient } from './client.ts';
export type { ClientSession } from './client-session.ts';
export type { MachineSession } from './machine-session.ts';
