import assert from "node:assert/strict"
import { createHmac } from "node:crypto"
import { test } from "node:test"
import { createClient } from "../../src/index.js"
import { Nodes } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"
import { until } from "../support/until.js"

const operatorToken = "the-token-of-the-operator"
const secret = "0123456789abcdef".repeat(2)
// The nodes inherit this process's environment.
Object.assign(process.env, { APUS_JWT_SECRET: secret, APUS_JWT_MAY: "call,follow", APUS_JWT_KEY: "{sub}/*" })

/** @param {object} claims @returns {string} */
function sign(claims) {
  const signed = [{ alg: "HS256" }, claims]
    .map(part => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".")
  return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`
}

test("a user with a JWT follows an actor until the user is revoked", async () => {
  const nodes = await Nodes.start({ token: operatorToken })
  let issued = 0
  const token = async () => sign({ sub: "ann", jti: String(issued++), exp: Date.now() / 1000 + 600 })
  const client = createClient(nodes.urls[0], { WebSocket, token })
  try {
    const counter = client.actor("counter", ["ann", "a"])
    let count
    counter.observe(sight => { count = sight.actor?.state.count })
    await counter.call("increment", 1)
    await until("the follower sees the state", () => count === 1)
    await assert.rejects(counter.history(), { code: "forbidden" })
    await assert.rejects(client.actor("counter", ["bob", "a"]).call("increment", 1), { code: "forbidden" })
    await fetch(`${nodes.urls[0]}/access/jwt:ann`,
      { method: "DELETE", headers: { authorization: `Bearer ${operatorToken}` } })
    await until("the client is denied", () => client.status === "denied")
    assert.ok(issued > 1, "the client asked for a new token before it gave up")
  } finally {
    client.close()
    await nodes.stop()
  }
})

test("an app outlives an expired token, and adopts new claims on a refresh", async () => {
  const nodes = await Nodes.start({ token: operatorToken })
  const issue = (sub, seconds) => sign({ sub, exp: Math.ceil(Date.now() / 1000) + seconds })
  let next = () => issue("ann", 3)
  const client = createClient(nodes.urls[0], { WebSocket, token: () => next() })
  try {
    const sights = {}
    for (const user of ["ann", "bob"]) {
      client.actor("counter", [user, "a"]).observe(sight => { sights[user] = sight })
    }
    await until("the view is current", () => sights.ann?.isCurrent)
    next = () => issue("ann", -600)
    await until("the client is denied", () => client.status === "denied" && !sights.ann.isCurrent)
    next = () => issue("ann", 3_600)
    await until("the view is current again", () => sights.ann.isCurrent)
    await client.actor("counter", ["ann", "a"]).call("increment", 1)
    await until("the view shows the change", () => sights.ann.actor?.state.count === 1)
    next = () => issue("bob", 3_600)
    client.refresh()
    await until("the new claims apply", () => sights.bob?.isCurrent && sights.ann.error?.code === "forbidden")
    assert.equal(sights.ann.isCurrent, false)
  } finally {
    client.close()
    await nodes.stop()
  }
})
