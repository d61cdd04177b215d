/** Says when a key's date is too far in the past for a `linearizable` or `lease` read to return it. */

/** The leader removes a key within a round of its date, so a read rarely finds one that is this late. */
const OVERDUE_MS = 1000;

export function isOverdue(dateMs: number, wallMs: number): boolean {
  return wallMs - dateMs > OVERDUE_MS;
}
