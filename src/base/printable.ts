/** Makes users' text safe for a log. */

const CONTROLS = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

const escaped = (character: string): string =>
  character === '\n' ? '\\n' : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** Escapes the characters with which a text could begin a line, control a terminal or change the writing direction. */
export const printable = (text: string): string => text.replace(CONTROLS, escaped);
