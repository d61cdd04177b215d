/** Reports what happens in a coordinator: to the logger, as events of its handle, or else as process warnings. */
import type { EngineEvents } from '../api/status/events.ts';
import { ProcessWarnings } from '../base/process-warnings.ts';
import type { Logger } from '../config/index.ts';

export type Problem = 'warning' | 'down' | 'stopped';

export class Reporter {
  /** Returns true if the application listens to the event. A handle replaces this function. */
  isHeard: (event: Problem) => boolean = () => false;
  /** Unlike a listener for `progress`, this is called even while the recovery blocks this thread. */
  onRecovering: ((what: string, bytes: number, total: number) => void) | undefined;
  /** Is appended to each report of a divergence. */
  divergenceNote = '';
  readonly tell: <Name extends keyof EngineEvents>(event: Name, ...details: EngineEvents[Name]) => void;
  readonly #logger: Logger | undefined;
  /** It drops no new problem, because the problem may not be reported again. The sources limit their own rates. */
  readonly #processWarnings = new ProcessWarnings(0);

  constructor(logger: Logger | undefined, tell: Reporter['tell']) {
    this.#logger = logger;
    this.tell = tell;
  }

  readonly warn = (text: string): void => {
    this.#log('warn', {}, text);
    this.#showIfUnheard('warning', text);
    this.tell('warning', text);
  };

  info(fields: object, text: string): void {
    this.#log('info', fields, text);
  }

  /** Reports an error, whose event the caller emits. */
  error(event: Problem, fields: object, text: string, code?: string): void {
    this.#log('error', fields, text);
    this.#showIfUnheard(event, text, code);
  }

  readonly divergence = (shard: number, finding: string): void => {
    const code = 'ERR_SYNOD_NONDETERMINISTIC';
    const text = finding + this.divergenceNote;
    this.error('warning', { shard, code }, text, code);
    this.tell('warning', text);
  };

  progress(fields: EngineEvents['progress'][0]): void {
    this.#log('info', fields, `starting: reading the ${fields.what} from the previous run`);
    this.onRecovering?.(fields.what, fields.bytes, fields.total);
    this.tell('progress', fields);
  }

  /** Emits a process warning about a problem, unless the application has a logger or listens to its event. */
  #showIfUnheard(event: Problem, text: string, code?: string): void {
    if (this.#logger === undefined && !this.isHeard(event)) this.#processWarnings.emit(text, code);
  }

  /**
   * Logs a message and ignores exceptions. A logger may throw, for example after its pipe has closed, and that must not
   * affect the engine.
   */
  #log(level: 'info' | 'warn' | 'error', fields: object, text: string): void {
    try {
      this.#logger?.[level](fields, text);
    } catch {
      // reason: the logger itself has failed, so there is nowhere to report the error.
    }
  }
}
