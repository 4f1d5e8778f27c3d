interface Entry<T> {
  /** This is undefined once the entry is removed. */
  value: T | undefined;
  previous: Entry<T> | undefined;
  next: Entry<T> | undefined;
}

/**
 * An ordered collection whose values are added and removed with every request.
 *
 * It is a linked list, because a Set keeps replacing its table under that load. The discarded tables keep finished
 * requests alive until the next full garbage collection.
 */
export class Registry<T extends object> {
  private last: Entry<T> | undefined;

  get isEmpty(): boolean {
    return !this.last;
  }

  /** Returns a function that removes the value. A second call of it does nothing. */
  add(value: T): () => void {
    const entry: Entry<T> = { value, previous: this.last, next: undefined };
    if (this.last) this.last.next = entry;
    this.last = entry;
    return () => {
      if (entry.previous) entry.previous.next = entry.next;
      if (entry.next) entry.next.previous = entry.previous;
      if (this.last === entry) this.last = entry.previous;
      entry.value = entry.previous = entry.next = undefined;
    };
  }

  /** Yields the present values, oldest first, except those that are removed before their turn. */
  *[Symbol.iterator](): Iterator<T> {
    const entries: Entry<T>[] = [];
    for (let entry = this.last; entry; entry = entry.previous) entries.push(entry);
    for (const { value } of entries.reverse()) if (value) yield value;
  }
}
