/**
 * The scope in which a node recognises a request that it has got before. A client has one for its whole life,
 * over all its connections, so that no node forgets a reply which another connection may still ask for.
 */
export class Session {
  id = uuid()
  #nextID = 1
  #next = 1
  /** Those without an outcome, in their order. @type {Set<number>} */
  #open = new Set()

  /** A name for something that is under way. */
  takeID() {
    return this.#nextID++
  }

  /** A number for a request that may change something. */
  take() {
    const sequence = this.#next++
    this.#open.add(sequence)
    return sequence
  }

  /** Its reply is here, or nobody wants it any more. @param {number} sequence */
  done(sequence) {
    this.#open.delete(sequence)
  }

  /** All requests up to this one are done. */
  get acknowledged() {
    for (const first of this.#open) return first - 1
    return this.#next - 1
  }
}

/** `crypto.randomUUID` is missing in pages that came without TLS. */
export function uuid() {
  const bytes = crypto.getRandomValues(new Uint8Array(16))
  bytes[6] = (bytes[6] & 0x0f) | 0x40
  bytes[8] = (bytes[8] & 0x3f) | 0x80
  const digits = [...bytes].map(byte => byte.toString(16).padStart(2, "0")).join("")
  return digits.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-")
}
