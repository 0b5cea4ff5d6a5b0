import { decodeBase64, typeTag } from "./json.js"
import { escapedPath } from "./node-urls.js"

/** @typedef {import("../types/index.js").BlobReference} BlobReference */
/** @typedef {import("../types/index.js").StoredBlob} StoredBlob */
/** @typedef {import("../types/index.js").Limits} Limits */
/** @typedef {{ id: string, name?: string, contentType?: string, offset: number, size?: number }} Part */

/** Stores blobs in one actor, and reads the blobs of any actor. Each part is a request that can be resent. */
export class Blobs {
  /**
   * The node's chunk size. At 100 kbit/s, a part takes half of the default timeout.
   * @protected
   */
  partBytes = 256 << 10
  #actor
  #client

  /** @param {import("./actor.js").Actor} actor @param {import("./client.js").Client} client */
  constructor(actor, client) {
    this.#actor = actor
    this.#client = client
  }

  /**
   * @param {import("../types/index.js").BlobContent} content
   * @param {import("../types/index.js").StoreOptions} options
   * @returns {Promise<StoredBlob>}
   */
  async store(content, { name, contentType, onProgress, ...limits } = {}) {
    const isBytes = typeof content === "string" || ArrayBuffer.isView(content) || content instanceof ArrayBuffer
    /** @type {any} */
    const source = isBytes ? new Blob([content], { type: typeof content === "string" ? "text/plain" : "" }) : content
    const id = Array.from(crypto.getRandomValues(new Uint8Array(16)), byte => (byte + 256).toString(16).slice(1))
      .join("")
    const description = { id, name: name ?? source?.name, contentType: contentType ?? source?.type }
    const { partBytes } = this
    const part = new Uint8Array(partBytes)
    let [offset, filled, hasSent] = [0, 0, false]
    const send = async (/** @type {number | undefined} */ size) => {
      hasSent = true
      const reply = await this.writePart({ ...description, offset, size }, part.subarray(0, filled), limits)
      offset += filled
      filled = 0
      onProgress?.(offset)
      return reply
    }
    try {
      for await (let bytes of chunks(source)) {
        if (bytes.length > 0) this.didReceiveContent()
        while (bytes.length > 0) {
          if (filled === partBytes) await send(source.size)
          const count = Math.min(bytes.length, partBytes - filled)
          part.set(bytes.subarray(0, count), filled)
          filled += count
          bytes = bytes.subarray(count)
        }
      }
      return await send(offset + filled)
    } catch (error) {
      // If this request fails too, the upload expires.
      if (hasSent) this.#actor.call("apus:blob-abort", { id }).catch(() => {})
      throw error
    }
  }

  /**
   * @param {BlobReference} blob
   * @param {Limits & { start?: number, end?: number }} options
   * @returns {ReadableStream<Uint8Array>}
   */
  read({ kind, key, id }, { start = 0, end = Infinity, ...limits } = {}) {
    const owner = this.#client.actor(kind, key)
    let offset = start
    return new ReadableStream({
      pull: async controller => {
        const part = offset < end ? await this.readPart(owner, id, offset, limits) : undefined
        if (!part?.length) return controller.close()
        const bytes = part.subarray(0, end - offset)
        offset += bytes.length
        controller.enqueue(bytes)
      },
    })
  }

  /**
   * Called when the source of an upload yields bytes, which may not fill a part.
   * @protected
   */
  didReceiveContent() {}

  /**
   * @protected
   * @param {Part} part
   * @param {Uint8Array} bytes
   * @param {Limits} limits
   * @returns {Promise<any>}
   */
  writePart(part, bytes, limits) {
    return this.#actor.call("apus:blob-write", { ...part, bytes }, limits)
  }

  /**
   * @protected
   * @param {import("./actor.js").Actor} owner
   * @param {string} id
   * @param {number} offset
   * @param {Limits} limits
   * @returns {Promise<Uint8Array>} the next bytes, which are empty at the end of the blob
   */
  async readPart(owner, id, offset, limits) {
    return decodeBase64(await owner.call("apus:blob-read", { id, offset }, limits))
  }

  /**
   * @param {BlobReference} blob
   * @param {{ download?: boolean }} options
   * @returns {Promise<string>}
   */
  async url({ kind, key, id }, { download } = {}) {
    const escape = encodeURIComponent
    const path = escapedPath(`/v2/actors/${escape(kind)}/${key.map(escape).join(",")}/blobs/${escape(id)}`)
    return this.#client.authorizedURL(path + (download ? "?download=true" : ""))
  }

  /** @param {Limits} [limits] @returns {Promise<StoredBlob[]>} */
  async list(limits) {
    /** @type {StoredBlob[]} */
    const blobs = []
    for (;;) {
      const page = await this.#actor.call("apus:blob-list", { after: blobs.at(-1)?.id }, limits)
      blobs.push(...page.blobs)
      if (!page.more) return blobs
    }
  }

  /** @param {BlobReference} blob @param {Limits} [limits] @returns {Promise<void>} */
  async delete({ id }, limits) {
    await this.#actor.call("apus:blob-delete", { id }, limits)
  }
}

/** @param {any} source @returns {AsyncGenerator<Uint8Array>} */
async function* chunks(source) {
  const stream = typeof source?.stream === "function" ? source.stream() : source
  // A `ReadableStream` is not iterable in every browser.
  const reader = stream?.getReader?.()
  const iterator = reader
    ? { next: () => reader.read(), return: () => reader.cancel().then(() => ({ done: true })) }
    : stream?.[Symbol.asyncIterator]?.()
  if (!iterator) {
    throw invalid("the content must be a File, a Blob, a string, bytes or a stream of bytes", source)
  }
  for await (const chunk of { [Symbol.asyncIterator]: () => iterator }) {
    if (!ArrayBuffer.isView(chunk)) throw invalid("each chunk of the content must be bytes", chunk)
    yield new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength)
  }
}

/** @param {string} rule @param {unknown} value @returns {TypeError} */
function invalid(rule, value) {
  const type = typeTag(value)
  const advice = ["ArrayBuffer", "SharedArrayBuffer"].includes(type) ? "; wrap it in a Uint8Array" : ""
  return new TypeError(`${rule}, but has the type ${type}${advice}`)
}
