/** Notices whether `migrate` looks at the version that it is to produce, which may be lower than that of its code. */
import type { MachineContext } from './machine-definition.ts';

export class WatchedVersion {
  readonly #handler: ProxyHandler<object>;
  readonly #version: number;
  #isGiven = false;
  #isRead = false;

  constructor(version: number) {
    this.#version = version;
    this.#handler = {
      get: (target, name) => {
        this.#isRead ||= name === 'version';
        return Reflect.get(target, name);
      },
    };
  }

  context(rest: Omit<MachineContext, 'version'> & { key?: string }): MachineContext {
    this.#isGiven = true;
    return new Proxy({ version: this.#version, ...rest }, this.#handler) as MachineContext;
  }

  get isIgnored(): boolean {
    return this.#isGiven && !this.#isRead;
  }
}
