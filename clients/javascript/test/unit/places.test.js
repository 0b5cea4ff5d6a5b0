import assert from "node:assert/strict"
import { test } from "node:test"

import { nodeURL } from "../../src/node-urls.js"
import { Places } from "../../src/places.js"

test("a node that advertises an https address is reached with TLS", () => {
  const places = new Places([nodeURL("https://a:7443")], /** @type {any} */ ({ random: () => 0 }))
  assert.equal(places.at("https://a:7443").isSeed, true)
  assert.equal(places.at("https://b:7443").url.socket, "wss://b:7443/connect")
  assert.equal(places.at("b:7420").url.socket, "ws://b:7420/connect")
})
