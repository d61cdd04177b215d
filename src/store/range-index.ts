/**
 * Finds the values whose key ranges contain a key, in logarithmic time. It is a treap of the distinct ranges, in which
 * each node also knows the highest upper bound below it. Keys are compared in the form of `binaryText`.
 */
import { binaryText } from '../base/binary-text.ts';
import type { KeyRange } from './keyspace.ts';

/** A key range with its bounds as strings. */
export interface IndexedRange extends KeyRange {
  readonly low: string;
  readonly high: string;
}

interface Node<Value> {
  readonly range: IndexedRange;
  readonly values: Set<Value>;
  readonly priority: number;
  /** The range with the highest upper bound in this subtree. */
  highest: IndexedRange;
  left: Tree<Value>;
  right: Tree<Value>;
}

type Tree<Value> = Node<Value> | undefined;

/** Sorts after every string of single bytes. */
const UNBOUNDED = '\u0100';

export function indexedRange({ from, to }: KeyRange): IndexedRange {
  return { from, to, low: binaryText(from), high: to.length === 0 ? UNBOUNDED : binaryText(to) };
}

export class RangeIndex<Value> {
  #root: Tree<Value>;
  #size = 0;
  #random = 1;

  /** The number of distinct ranges. */
  get size(): number {
    return this.#size;
  }

  add(range: IndexedRange, value: Value): void {
    this.#root = this.#add(this.#root, range, value);
  }

  #add(node: Tree<Value>, range: IndexedRange, value: Value): Node<Value> {
    if (node === undefined) {
      this.#size += 1;
      this.#random = (Math.imul(this.#random, 1664525) + 1013904223) | 0;
      const values = new Set([value]);
      return { range, values, priority: this.#random, highest: range, left: undefined, right: undefined };
    }
    const side = sideOf(range, node);
    if (side === undefined) {
      node.values.add(value);
      return node;
    }
    const child = this.#add(node[side], range, value);
    node[side] = child;
    if (child.priority <= node.priority) return updated(node);
    const other = side === 'left' ? 'right' : 'left';
    node[side] = child[other];
    child[other] = updated(node);
    return updated(child);
  }

  delete(range: IndexedRange, value: Value): void {
    this.#root = this.#delete(this.#root, range, value);
  }

  #delete(node: Tree<Value>, range: IndexedRange, value: Value): Tree<Value> {
    if (node === undefined) return undefined;
    const side = sideOf(range, node);
    if (side !== undefined) node[side] = this.#delete(node[side], range, value);
    else if (node.values.delete(value) && node.values.size === 0) {
      this.#size -= 1;
      return joined(node.left, node.right);
    }
    return updated(node);
  }

  /** Calls `visit` for each range and value that contain `key`. It must not change the index. */
  find(key: Uint8Array, visit: (value: Value) => void): void {
    findIn(this.#root, binaryText(key), visit);
  }

  /** True if some range contains `key`. */
  has(key: Uint8Array): boolean {
    let isFound = false;
    this.find(key, () => {
      isFound = true;
    });
    return isFound;
  }

  /** Returns the stretch between two indexed ranges that contains `key`, or undefined if there is none. */
  gapAt(key: Uint8Array): KeyRange | undefined {
    const text = binaryText(key);
    let below: IndexedRange | undefined;
    let above: IndexedRange | undefined;
    for (let node = this.#root; node !== undefined; node = text < node.range.low ? node.left : node.right) {
      if (text < node.range.low) above = node.range;
      else
        for (const range of [node.range, node.left?.highest])
          if (range !== undefined && range.high > (below?.high ?? '')) below = range;
    }
    return below && above && below.high <= text ? { from: below.to, to: above.from } : undefined;
  }

  /** Returns at most `countMax` ranges that together cover all indexed ones. */
  cover(countMax: number): KeyRange[] {
    let first = this.#root;
    if (first === undefined || this.#size <= countMax) return rangesOf(first);
    const { to } = first.highest;
    while (first.left !== undefined) first = first.left;
    return [{ from: first.range.from, to }];
  }
}

function sideOf({ low, high }: IndexedRange, { range }: Node<unknown>): 'left' | 'right' | undefined {
  if (low !== range.low) return low < range.low ? 'left' : 'right';
  if (high !== range.high) return high < range.high ? 'left' : 'right';
  return undefined;
}

function updated<Value>(node: Node<Value>): Node<Value> {
  const { left, right } = node;
  node.highest = left !== undefined && left.highest.high > node.range.high ? left.highest : node.range;
  if (right !== undefined && right.highest.high > node.highest.high) node.highest = right.highest;
  return node;
}

function joined<Value>(left: Tree<Value>, right: Tree<Value>): Tree<Value> {
  if (left === undefined || right === undefined) return left ?? right;
  if (left.priority > right.priority) {
    left.right = joined(left.right, right);
    return updated(left);
  }
  right.left = joined(left, right.left);
  return updated(right);
}

function findIn<Value>(tree: Tree<Value>, key: string, visit: (value: Value) => void): void {
  for (let node = tree; node !== undefined && key < node.highest.high; node = node.right) {
    findIn(node.left, key, visit);
    if (key < node.range.low) return;
    if (key < node.range.high) for (const value of node.values) visit(value);
  }
}

function rangesOf(node: Tree<unknown>): KeyRange[] {
  return node === undefined ? [] : [...rangesOf(node.left), node.range, ...rangesOf(node.right)];
}
