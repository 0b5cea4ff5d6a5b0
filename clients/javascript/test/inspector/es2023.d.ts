// Debian's TypeScript 4.8 has no declarations for these methods.
interface Array<T> {
  findLast(predicate: (value: T, index: number) => unknown): T | undefined
  findLastIndex(predicate: (value: T, index: number) => unknown): number
}
