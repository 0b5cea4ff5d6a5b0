// Converts between JavaScript values and the JSON of Swift's `Codable`, as docs/clients/values.md specifies.

// Marks the numbers that pass through `JSON.parse` as strings. It is random, so no user's text contains it.
const mark = `number:${crypto.getRandomValues(new Uint32Array(4)).join("-")}:`
const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/g
const numberParts = /^-?(0|[1-9]\d*)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/
const loneSurrogate = /\p{Surrogate}/u
const unixSecondsOf2001 = 978_307_200

/** A decimal number that is sent with exactly its digits. In arithmetic, it is the nearest `number`. */
export class Decimal extends Number {
  /** @param {string} digits */
  constructor(digits) {
    if (!numberParts.test(digits)) throw new TypeError(`${digits} is not a decimal number, such as 19.99`)
    super(digits)
    /** @readonly */
    this.digits = String(digits)
  }

  /** @param {number} [radix] @returns {string} */
  toString(radix = 10) { return radix === 10 ? this.digits : super.toString(radix) }

  /** React renders a number or an iterable, but throws for any other object. @returns {Iterator<string>} */
  [Symbol.iterator]() { return [this.digits].values() }
}

/**
 * @param {string} text
 * @returns {any}
 */
export function parse(text) {
  if (!/[\d.]{16}|E\+000/.test(text)) return JSON.parse(text)
  let hasMarks = false
  const marked = text.replace(tokens, token => {
    if (token.startsWith('"')) return token
    // A node writes a date as seconds since 2001, with this exponent.
    if (token.endsWith("E+000")) {
      const text = dateText(token)
      // A remote date becomes a `Decimal`, which keeps the marker. A node rejects a date without it.
      if (text !== undefined) return text
    } else if (isPlainNumber(token)) return token
    hasMarks = true
    return `"${mark}${token}"`
  })
  if (!hasMarks) return JSON.parse(marked)
  return JSON.parse(marked, (_, value) => {
    if (typeof value !== "string" || !value.startsWith(mark)) return value
    const digits = value.slice(mark.length)
    return /^-?\d+$/.test(digits) ? BigInt(digits) : new Decimal(digits)
  })
}

/**
 * Whether a `number` is the best form of a JSON number, because neither `bigint` nor `Decimal` keeps more.
 * @param {string} token
 * @returns {boolean}
 */
function isPlainNumber(token) {
  if (token.length < 16) return true
  const number = Number(token)
  if (/^-?\d+$/.test(token)) return Number.isSafeInteger(number)
  const shortest = String(number)
  if (shortest === token || !fitsSwiftDecimal(token)) return true
  return scientific(shortest).significand === scientific(token).significand
}

/**
 * Splits a number's magnitude into digits without leading or trailing zeros, and a power of ten.
 * @param {string} digits
 * @returns {{ significand: string, exponent: number }}
 */
function scientific(digits) {
  const [, whole = "", fraction = "", power = "0"] = numberParts.exec(digits) ?? []
  const all = whole + fraction
  let end = all.length
  while (all[end - 1] === "0") end -= 1
  return { significand: all.slice(0, end).replace(/^0+/, ""), exponent: Number(power) + whole.length - end }
}

/**
 * Swift's `Decimal` is a 128-bit integer times a power of ten from -128 to 127.
 * @param {string} digits
 * @returns {boolean}
 */
function fitsSwiftDecimal(digits) {
  const { significand, exponent } = scientific(digits)
  const length = significand.length + Math.max(0, exponent - 127)
  return exponent >= -128 && length <= 39 && BigInt(significand.padEnd(length, "0")) < 2n ** 128n
}

/**
 * Returns the same JSON as a node's HTTP response has for the date.
 * @param {string} token seconds since 2001
 * @returns {string | undefined} undefined if the date is outside the years 0 to 9999
 */
function dateText(token) {
  const seconds = Number(token)
  const instant = new Date((Math.floor(seconds) + unixSecondsOf2001) * 1000)
  const hasText = instant.getUTCFullYear() >= 0 && instant.getUTCFullYear() <= 9999
  if (!hasText) return undefined
  const digits = String(microsWithinSecond(seconds)).padStart(6, "0").replace(/(000)+$/, "")
  return `"${instant.toISOString().slice(0, 19)}${digits ? "." : ""}${digits}Z"`
}

/**
 * Rounds the fraction to microseconds, but never into the next second. Where several microseconds share one
 * number, it prefers a whole millisecond, and then the last microsecond.
 * @param {number} seconds
 * @returns {number}
 */
function microsWithinSecond(seconds) {
  const whole = Math.floor(seconds)
  const millis = Math.round((seconds - whole) * 1000)
  if (whole + millis / 1000 === seconds) return millis * 1000
  const midpoint = (seconds + (whole + 1)) / 2
  const isLastNumberOfSecond = midpoint === seconds || midpoint === whole + 1
  return isLastNumberOfSecond ? 999_999 : Math.min(Math.round((seconds - whole) * 1e6), 999_999)
}

/**
 * @param {unknown} value
 * @returns {string | undefined} undefined if the value is undefined
 * @throws {TypeError} with the name of the field, if a part of the value has no exact JSON form
 */
export function format(value) {
  const chosen = chosenForm(value, "")
  return chosen === undefined ? undefined : new Writer().write(chosen)
}

/**
 * Unlike `instanceof`, the tag also identifies objects from another frame or context.
 * @param {unknown} value
 * @returns {string}
 */
export function typeTag(value) {
  return Object.prototype.toString.call(value).slice("[object ".length, -1)
}

/**
 * Applies an object's `toJSON` once, as `JSON.stringify` does. An invalid date would become null.
 * @param {any} value
 * @param {string | number} key
 * @returns {unknown}
 */
function chosenForm(value, key) {
  if (typeof value !== "object" || typeof value?.toJSON !== "function") return value
  const isInvalidDate = typeTag(value) === "Date" && Number.isNaN(value.getTime())
  return isInvalidDate ? value : value.toJSON(String(key))
}

class Writer {
  /** The keys that lead to the current value. @type {(string | number)[]} */
  #path = []
  /** The objects that contain the current value. @type {Set<object>} */
  #enclosing = new Set()

  /** @param {any} value @returns {string} */
  write(value) {
    if (value === null || value === undefined) return "null"
    switch (typeof value) {
      case "boolean": case "bigint": return String(value)
      case "number": return this.#number(value)
      case "string":
        if (loneSurrogate.test(value)) throw this.#error("contains half of a surrogate pair")
        return JSON.stringify(value)
      case "object": break
      default: throw this.#error(`is a ${typeof value}, which JSON cannot represent`)
    }
    if (this.#enclosing.has(value)) throw this.#error("is a circular reference")
    this.#enclosing.add(value)
    const text = this.#object(value)
    this.#enclosing.delete(value)
    return text
  }

  /** @param {number} value @returns {string} */
  #number(value) {
    if (!Number.isFinite(value)) throw this.#error(`is ${value}, which JSON cannot represent`)
    // `String(2 ** 60)` ends in zeros, and is therefore another integer in Swift.
    const isLargeInteger = Math.abs(value) > Number.MAX_SAFE_INTEGER && Math.abs(value) < 2 ** 64
    return String(isLargeInteger ? BigInt(value) : value)
  }

  /** @param {any} value @returns {string} */
  #object(value) {
    if (value instanceof Decimal) {
      if (fitsSwiftDecimal(value.digits)) return value.digits
      throw this.#error("exceeds the 38 digits or the range of a Swift Decimal")
    }
    const type = typeTag(value)
    if (type === "Date" && Number.isNaN(value.getTime())) throw this.#error("is an invalid date")
    if (type === "ArrayBuffer") return base64(new Uint8Array(value))
    if (["Uint8Array", "Uint8ClampedArray", "DataView"].includes(type)) {
      return base64(new Uint8Array(value.buffer, value.byteOffset, value.byteLength))
    }
    if (type === "Date") return this.write(value.toISOString())
    if (/** @type {any} */ (JSON).isRawJSON?.(value)) return value.rawJSON
    if (["Number", "String", "Boolean", "BigInt"].includes(type)) return this.write(value.valueOf())
    if (type === "Map") return this.#members([...value])
    if (Array.isArray(value) || type === "Set" || ArrayBuffer.isView(value)) {
      const items = Array.from(/** @type {any} */ (value), chosenForm)
      return `[${items.map((item, index) => this.#nested(index, item)).join(",")}]`
    }
    const entries = Object.entries(value)
    // A promise, a file or an iterator hides its content, and would arrive as an empty object.
    if (type !== "Object" && entries.length === 0) {
      throw this.#error(`has the type ${type}, which JSON cannot represent`)
    }
    // Methods and symbols are not part of an object's data.
    return this.#members(entries.filter(([, member]) => !["function", "symbol"].includes(typeof member)))
  }

  /** @param {[unknown, unknown][]} entries @returns {string} */
  #members(entries) {
    /** @type {Map<string, string>} */
    const texts = new Map()
    for (const [key, member] of entries) {
      if (!["string", "number", "bigint"].includes(typeof key)) {
        throw this.#error("has a key that is not a string or a number; send alternating keys and values")
      }
      const name = String(key)
      const chosen = chosenForm(member, name)
      if (chosen === undefined) continue
      // Swift compares strings in their normal form.
      const normal = name.normalize()
      if (texts.has(normal)) throw this.#error(`has two keys that are both "${name}" in Swift`)
      texts.set(normal, `${this.write(name)}:${this.#nested(name, chosen)}`)
    }
    return `{${[...texts.values()].join(",")}}`
  }

  /** @param {string | number} key @param {unknown} value @returns {string} */
  #nested(key, value) {
    this.#path.push(key)
    const text = this.write(value)
    this.#path.pop()
    return text
  }

  /** @param {string} problem @returns {TypeError} */
  #error(problem) {
    const place = this.#path.map(key => typeof key === "number" ? `[${key}]` : `.${key}`).join("")
    return new TypeError(`the value${place} ${problem}`)
  }
}

/** Node.js converts base64 many times faster with `Buffer` than with `atob` and `btoa`. @type {any} */
const NodeBuffer = /** @type {any} */ (globalThis).Buffer

/** @param {Uint8Array} bytes @returns {string} JSON */
function base64(bytes) {
  if (NodeBuffer) return `"${NodeBuffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64")}"`
  // The number of arguments of one call is limited.
  const partBytes = 8192
  let binary = ""
  for (let start = 0; start < bytes.length; start += partBytes) {
    binary += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(start, start + partBytes))
  }
  return `"${btoa(binary)}"`
}

/** @param {string} text base64 @returns {Uint8Array} */
export function decodeBase64(text) {
  // Copy the bytes, because a small `Buffer` shares its memory with others.
  if (NodeBuffer) return new Uint8Array(NodeBuffer.from(text, "base64"))
  const binary = atob(text)
  const bytes = new Uint8Array(binary.length)
  for (let index = 0; index < binary.length; index += 1) bytes[index] = binary.charCodeAt(index)
  return bytes
}
