/** The paths of the client endpoint that the previous release lacks. */
export const DROP_PATH = '/partition/drop';
export const KEYS_PATH = '/keys';
