/** Makes users' text safe for a log or a terminal. */

const CONTROLS = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

const escaped = (character: string): string =>
  character === '\n' ? '\\n' : `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** Escapes the characters with which a text could begin a line, control a terminal or change the writing direction. */
export const printable = (text: string): string => text.replace(CONTROLS, escaped);

/** Like `printable`, but keeps the line breaks and tabs of a text that is printed alone. */
export const printableLines = (text: string): string => text.replace(/[^\n\t]+/g, printable);

/** JSON.stringify leaves some of these characters. Their escapes are JSON's own, so the value stays the same. */
export const printableJson = (value: unknown): string => printable(JSON.stringify(value));
