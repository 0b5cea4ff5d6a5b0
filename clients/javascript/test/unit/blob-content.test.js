import assert from "node:assert/strict"
import { test } from "node:test"
import { runInNewContext } from "node:vm"
import { Blobs } from "../../src/blobs.js"

/** Returns the bytes that `store` sends. @param {any} content @returns {Promise<number[]>} */
async function stored(content) {
  const parts = []
  /** @type {any} */
  const actor = { call: async (_, { bytes = "" }) => parts.push(Buffer.from(bytes, "base64")) }
  await new Blobs(actor, actor).store(content)
  return [...Buffer.concat(parts)]
}

/** @param {unknown[]} chunks */
async function* streamOf(...chunks) {
  yield* chunks
}

test("a view is stored as exactly the bytes that it covers", async () => {
  const bytes = Array.from({ length: 32 }, (_, index) => index)
  for (const buffer of [new ArrayBuffer(32), new SharedArrayBuffer(32)]) {
    new Uint8Array(buffer).set(bytes)
    const views = [
      Buffer.from(buffer, 8, 16), new Int16Array(buffer, 8, 8), new Float32Array(buffer, 8, 4),
      new BigInt64Array(buffer, 8, 2), new DataView(buffer, 8, 16),
    ]
    for (const view of views) {
      assert.deepEqual(await stored(view), bytes.slice(8, 24))
      assert.deepEqual(await stored(streamOf(view)), bytes.slice(8, 24))
    }
  }
})

test("other content is rejected with its type", async () => {
  const buffers = [new SharedArrayBuffer(1), runInNewContext("new ArrayBuffer(1)")]
  for (const buffer of buffers) await assert.rejects(stored(buffer), /ArrayBuffer; wrap it in a Uint8Array$/)
  await assert.rejects(stored([1, 2]), { name: "TypeError", message: /has the type Array$/ })
  await assert.rejects(stored(null), /has the type Null$/)
  await assert.rejects(stored(streamOf("text")), /each chunk .* has the type String$/)
  await assert.rejects(stored(streamOf(1)), /each chunk .* has the type Number$/)
  await assert.rejects(stored(streamOf(new ArrayBuffer(1))), /each chunk .* wrap it in a Uint8Array$/)
})
