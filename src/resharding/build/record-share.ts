/** The records that go to one new shard, or to one class of them, and the room that they will take there. */
import { classOf, classWords, EXPIRY_WORDS } from '../../machine/kv/block.ts';
import { linkWordsOf } from '../../machine/kv/id-log.ts';
import { isLoggedId } from '../../wire/kv/logged-ids.ts';
import { entryWords } from './place-index.ts';
import { expiryOf, RECORD_KEY, RecordList, recordWords } from './record-merge.ts';

export class RecordSizes {
  count = 0;
  /** The size of the records when serialized, when loaded into a kv machine, and in a `PlaceIndex`. */
  imageBytes = 0;
  memoryBytes = 0;
  placeBytes = 0;

  add(words: Int32Array, at: number): void {
    this.count += 1;
    this.imageBytes += 4 * recordWords(words, at);
    this.memoryBytes += blockBytes(words, at);
    this.placeBytes += 4 * entryWords(words, at);
  }
}

/** It lists the held records, and only measures the spilled ones. */
export class RecordShare extends RecordList {
  readonly held = new RecordSizes();
  readonly spilled = new RecordSizes();
}

/** The memory of a record in a kv machine. */
function blockBytes(words: Int32Array, at: number): number {
  const size = recordWords(words, at) + (isLoggedId(words, at + RECORD_KEY, words[at]) ? linkWordsOf(words[at]) : 0);
  return 4 * classWords(classOf(expiryOf(words, at) === 0 ? size - EXPIRY_WORDS : size));
}
