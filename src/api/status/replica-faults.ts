/**
 * The first words of the errors of a replica that differs from the others. A status carries only the message, also between
 * releases, so the health summary recognizes these words, and they must not change.
 */
export const FORKED_WORDS = 'The histories differ';
export const DIVERGED_WORDS = 'This replica has diverged';
export const DIFFERING_WORDS = 'The replicas ';
