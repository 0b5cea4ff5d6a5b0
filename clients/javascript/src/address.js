const encoder = new TextEncoder()

/** Whether a text can be sent: half of a surrogate pair is no character. @param {unknown} text */
export const isText = text => typeof text === "string" && !/\p{Surrogate}/u.test(text)

/** @param {string} text */
export const byteCount = text => encoder.encode(text).length

/** Which actor: its kind and its key. */
export class Address {
  /** @type {Uint8Array | undefined} */
  #hashed

  /**
   * @param {string} kind
   * @param {string | readonly string[]} key one text, or up to eight parts
   * @throws {TypeError} for what can be no actor's address
   */
  constructor(kind, key) {
    const parts = typeof key === "string" ? [key] : key
    if (typeof kind !== "string" || !/^[A-Za-z0-9_-]{1,64}$/.test(kind)) {
      throw new TypeError(`${JSON.stringify(kind)} is not a valid kind; use 1 to 64 letters, digits, - or _`)
    }
    if (!Array.isArray(parts) || parts.length < 1 || parts.length > 8 || !parts.every(isText)) {
      throw new TypeError(`the key of ${kind} must be a string or an array of 1 to 8 strings`)
    }
    if (parts.some(part => byteCount(part) > 128)) {
      throw new TypeError(`a part of the key of ${kind} exceeds the limit of 128 bytes`)
    }
    this.kind = kind
    /** @type {readonly string[]} */
    this.key = Object.freeze([...parts])
    /** As frames have it. The same for the same actor, and for no other. */
    this.json = `"kind":${JSON.stringify(kind)},"key":${JSON.stringify(parts)}`
  }

  /** What its partition is computed from: each text behind its length in two bytes. */
  get hashed() {
    this.#hashed ??= Uint8Array.from([this.kind, ...this.key].flatMap(text => {
      const bytes = encoder.encode(text)
      return [bytes.length & 0xff, bytes.length >> 8, ...bytes]
    }))
    return this.#hashed
  }

  toString() {
    return [this.kind, ...this.key.map(encodeURIComponent)].join("/")
  }
}
