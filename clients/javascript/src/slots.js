/** Slots that several workers share, for example because their handlers use one GPU. */
export class Slots {
  #used = 0
  /** The jobs that wait for a slot, oldest first. @type {(() => void)[]} */
  #waiters = []

  /** @param {number} count */
  constructor(count) {
    if (!Number.isInteger(count) || count < 1 || count > 10_000) {
      throw new TypeError("slots must be an integer from 1 to 10000")
    }
    this.count = count
  }

  get hasWaiters() {
    return this.#waiters.length > 0
  }

  /** Takes a slot after all earlier callers have received one. @returns {Promise<void>} */
  async acquire() {
    if (this.#used < this.count) this.#used++
    else await new Promise(resolve => this.#waiters.push(() => resolve(undefined)))
  }

  release() {
    const next = this.#waiters.shift()
    if (next) next()
    else this.#used--
  }
}
