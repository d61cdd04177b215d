/** Packs the entries of a partition into the bodies of a restore's steps (wire/kv/restore-format). */
import {
  type Entry,
  entryBytes,
  orderOf,
  PIECE_HEADER_BYTES,
  writeEntry,
  writePieceHeader,
} from '../wire/kv/restore-format.ts';

/** A shard unpacks whole pieces, so they must be much smaller than one of its steps. */
const PIECE_BYTES = 1 << 14;

export class PiecePacker {
  /** The number of pieces so far. */
  count = 0;
  /** The bodies that are complete. The caller removes them. */
  readonly bodies: Uint8Array[] = [];
  readonly #bodyBytes: number;
  readonly #pieceBytes: number;
  #body: Buffer;
  #end = 0;
  /** The last piece of the body, while more entries may join it. */
  #piece: { at: number; order: number; number: number; length: number; entries: number } | undefined;

  constructor(bodyBytes: number) {
    this.#bodyBytes = bodyBytes;
    this.#pieceBytes = Math.min(PIECE_BYTES, bodyBytes - PIECE_HEADER_BYTES);
    this.#body = Buffer.alloc(bodyBytes);
  }

  add(entry: Entry): void {
    const [size, order] = [entryBytes(entry), orderOf(entry)];
    if (size > this.#pieceBytes) {
      const bytes = Buffer.alloc(size);
      writeEntry(bytes, 0, entry);
      for (let at = 0; at < size; at += this.#pieceBytes) {
        const part = bytes.subarray(at, at + this.#pieceBytes);
        this.#endPiece();
        const to = this.#extend(order, part.length, Number(at === 0));
        this.#body.set(part, to);
      }
      this.#endPiece();
      return;
    }
    const piece = this.#piece;
    if (piece?.order !== order || piece.length + size > this.#pieceBytes || this.#end + size > this.#bodyBytes)
      this.#endPiece();
    const at = this.#extend(order, size, 1);
    writeEntry(this.#body, at, entry);
  }

  /** Completes the current body, even if it is empty. */
  flush(): void {
    this.#endPiece();
    this.bodies.push(this.#body.subarray(0, this.#end));
    this.#body = Buffer.alloc(this.#bodyBytes);
    this.#end = 0;
  }

  /** Makes room in the current piece or a new one, and returns its offset in the body. */
  #extend(order: number, size: number, entries: number): number {
    if (this.#piece === undefined) {
      if (this.#end + PIECE_HEADER_BYTES + size > this.#bodyBytes) this.flush();
      this.#piece = { at: this.#end, order, number: this.count++, length: 0, entries: 0 };
      this.#end += PIECE_HEADER_BYTES;
    }
    this.#piece.length += size;
    this.#piece.entries += entries;
    this.#end += size;
    return this.#end - size;
  }

  #endPiece(): void {
    if (this.#piece !== undefined) writePieceHeader(this.#body, this.#piece.at, this.#piece);
    this.#piece = undefined;
  }
}
