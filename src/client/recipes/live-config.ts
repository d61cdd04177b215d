/** Settings that every process sees changing. A process that is cut off goes on with the last that it heard. */
import { EventEmitter } from 'node:events';
import { type Codec, json } from '../../api/codecs.ts';
import type { ProposeOptions } from '../../api/options.ts';
import { checkOptions } from '../store/check-options.ts';
import type { Host } from '../store/kv-calls.ts';
import type { Store } from '../store/types.ts';
import { recipeStore } from './namespace.ts';

const KEY = 'value';

export class LiveConfig<Value extends object>
  extends EventEmitter<{ change: [value: Value]; error: [error: unknown] }>
  implements AsyncDisposable
{
  readonly #store: Store<{ [key: string]: Value }>;
  readonly #defaults: Value;
  readonly #controller = new AbortController();
  #value: Value;
  #revision = 0;

  constructor(store: Store<{ [key: string]: Value }>, defaults: Value) {
    super();
    this.#store = store;
    this.#defaults = defaults;
    this.#value = defaults;
  }

  /** The newest that this process has heard of; behind by as long as it is cut off. */
  get value(): Readonly<Value> {
    return this.#value;
  }

  /** Resolves once it has heard what stands there. */
  async begin(): Promise<this> {
    await new Promise<void>((resolve, reject) => {
      this.#follow(resolve).catch((error: unknown) => {
        reject(error);
        // Without a listener the last value stays, as where this process is cut off.
        if (this.listenerCount('error') > 0) this.emit('error', error);
      });
    });
    return this;
  }

  async #follow(onReady: () => void): Promise<void> {
    const { signal } = this.#controller;
    for await (const change of this.#store.watch({ key: KEY }, { initial: true, signal })) {
      if (change.type === 'ready') onReady();
      if (change.type === 'put') this.#hear(change.value, change.revision);
    }
  }

  #hear(value: Value, revision: number): void {
    if (revision <= this.#revision) return;
    this.#revision = revision;
    this.#value = { ...this.#defaults, ...value };
    this.emit('change', this.#value);
  }

  async update(change: (value: Value) => Value, options?: ProposeOptions): Promise<Value> {
    checkOptions('liveConfig.update', options);
    const merged = (value: Value | undefined): Value => change({ ...this.#defaults, ...value });
    const { value, revision } = await this.#store.update(KEY, merged, options);
    this.#hear(value, revision);
    return this.#value;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#controller.abort();
  }
}

/** Resolves with the settings as they stand there, or the defaults. */
export function liveConfig<Value extends object>(
  host: Host,
  name: string,
  options: { defaults: Value; codec?: Codec<Value> },
): Promise<LiveConfig<Value>> {
  checkOptions('liveConfig', options);
  const { store } = recipeStore<Value>(host, 'config', name, options.codec ?? json);
  return new LiveConfig(store, options.defaults).begin();
}
