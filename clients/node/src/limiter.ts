/** Admits a limited number of callers at a time, in the order of their arrival. */
export class Limiter {
  private readonly waiting = new Set<() => void>();

  constructor(private free: number) {}

  /** The caller must call leave() once, whether or not it has been admitted. */
  enter(): { admitted: Promise<void>; leave: () => void } {
    let admit: () => void;
    const admitted = new Promise<void>((resolve) => this.waiting.add((admit = resolve)));
    this.admitNext();
    const leave = (): void => {
      if (!this.waiting.delete(admit)) this.free++;
      this.admitNext();
    };
    return { admitted, leave };
  }

  private admitNext(): void {
    const [admit] = this.waiting;
    if (!admit || this.free === 0) return;
    this.free--;
    this.waiting.delete(admit);
    admit();
  }
}
