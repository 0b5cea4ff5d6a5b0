import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"
import { Address } from "../../src/address.js"
import { Routes } from "../../src/routes.js"
import { sipHash } from "../../src/siphash.js"

test("SipHash-2-4 yields the vectors of the reference implementation", () => {
  // github.com/veorq/SipHash, vectors.h: key 00 01 … 0f, message 00 01 … (n - 1).
  const key = [0x0706050403020100n, 0x0f0e0d0c0b0a0908n]
  const expected = [
    0x726fdb47dd0e0e31n, 0x74f839c593dc67fdn, 0x0d6c8009d9a94f5an, 0x85676696d7fb7e2dn, 0xcf2794e0277187b7n,
    0x18765564cd99a68dn, 0xcbc9466e58fee3cen, 0xab0200f58b01d137n, 0x93f5f5799a932462n, 0x9e0082df0ba9e4b0n,
    0x7a5dbbc594ddb9f3n, 0xf4b32f46226bada7n, 0x751e8fbc860ee5fbn, 0x14ea5627c0843d90n, 0xf723ca908e7af2een,
    0xa129ca6149be45e5n,
  ]
  for (const [count, hash] of expected.entries()) {
    const message = Uint8Array.from({ length: count }, (_, index) => index)
    assert.equal(sipHash(message, key), hash, `${count} bytes`)
  }
})

test("actors are looked for in the partitions where nodes have them", () => {
  const vectors = JSON.parse(readFileSync(new URL("../../../routing-vectors.json", import.meta.url), "utf8"))
  const routes = partitions => new Routes({
    cluster: "c", node: 1, version: 1, partitions, nodes: [], entries: [], seed: vectors.seed,
  })
  assert.ok(vectors.actors.length > 0)
  for (const { kind, key, partition } of vectors.actors) {
    assert.equal(routes(vectors.partitions).partition(new Address(kind, key)), partition, `${kind} ${key}`)
    assert.equal(routes(1).partition(new Address(kind, key)), 0)
  }
})
