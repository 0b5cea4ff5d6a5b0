import assert from "node:assert/strict"
import { test } from "node:test"
import { Client } from "../../src/client.js"
import { TestWorld, settle } from "../support/world.js"

/** A client whose requests get these responses in turn. @param {[number, any][]} responses */
function clientWith(...responses) {
  /** @type {{ url: URL, headers: any }[]} */
  const requests = []
  /** @param {string} url @param {any} options */
  const fetch = async (url, { headers }) => {
    requests.push({ url: new URL(url), headers })
    const [status, body] = responses.shift() ?? assert.fail("one request too many")
    return { status, text: async () => JSON.stringify(body) }
  }
  const { actors } = new Client(["http://a:1", "http://b:1/apus"], { token: "t", world: { fetch } })
  return { actors, requests }
}

test("a filter's text stays text in the query", async () => {
  const { actors, requests } = clientWith([200, { actors: [], more: false }])
  await actors.list({
    error: "a+b&kind=x 100%", step: null,
    attributes: { due: { lt: new Date(0) }, customer: ["ü", 2n ** 60n] },
  })
  assert.deepEqual([...requests[0].url.searchParams], [
    ["error", "a+b&kind=x 100%"], ["missing", "step"], ["attr.due.lt", "1970-01-01T00:00:00.000Z"],
    ["attr.customer.eq", "ü"], ["attr.customer.eq", "1152921504606846976"],
  ])
  assert.equal(requests[0].headers.authorization, "Bearer t")
})

test("a condition that would be dropped is an error", async () => {
  const { actors, requests } = clientWith()
  /** @type {any[]} */
  const filters = [
    { stauts: "failed" }, { status: [] }, { prefix: undefined }, { attributes: { customer: undefined } },
    { attributes: { total: {} } },
  ]
  for (const filter of filters) {
    await assert.rejects(actors.command("cancel", { kind: "a", ...filter }), TypeError)
  }
  assert.equal(requests.length, 0)
})

test("a bulk command repeats a page at the next node with the same key", async () => {
  const moved = { error: { group: "node", code: "moved", message: "try again" } }
  const { actors, requests } = clientWith(
    [503, moved], [200, { actors: [{ changed: true }], more: true, next: "a/1" }],
    [200, { actors: [{ changed: false }], more: false }])
  assert.deepEqual(await actors.command("restart", { kind: "a" }), { changed: 1, unchanged: 1, rejected: [] })
  const targets = requests.map(({ url }) => url.host + url.pathname)
  assert.deepEqual(targets, ["a:1/actors", "b:1/apus/actors", "a:1/actors"])
  assert.equal(new Set(requests.map(request => request.headers["idempotency-key"])).size, 1)
  assert.equal(requests[2].url.searchParams.get("after"), "a/1")
})

test("a watch yields only changed pages, outlasts an outage, and ends at a rejection", async () => {
  /** @type {(key: string) => [number, any]} */
  const page = key => [200, { actors: [{ kind: "a", key: [key] }], more: false }]
  const forbidden = { error: { group: "access", code: "forbidden", message: "revoked" } }
  const { actors } = clientWith(page("1"), page("1"), [503, {}], [503, {}], page("2"), [403, forbidden])
  const pages = actors.watch({ kind: "a" }, { intervalMs: 1, timeoutMs: 1 })
  for (const key of ["1", "2"]) assert.deepEqual((await pages.next()).value?.actors[0].key, [key])
  await assert.rejects(pages.next(), /revoked/)
})

test("a signal ends a watch during its pause", async () => {
  const { actors } = clientWith([200, { actors: [], more: false }])
  const stop = new AbortController()
  const pages = actors.watch({ kind: "a" }, { intervalMs: 1e9, signal: stop.signal })
  await pages.next()
  const next = pages.next()
  stop.abort()
  assert.equal((await next).done, true)
})

test("a search waits for Retry-After, but not beyond its timeout", async () => {
  const { clock } = new TestWorld()
  let requests = 0
  const fetch = async () => {
    requests++
    return { status: 503, headers: new Map([["retry-after", "10"]]), text: async () => "" }
  }
  const { actors } = new Client("http://a:1", { world: { fetch, clock } })
  const rejected = assert.rejects(actors.list({}, { timeoutMs: 15_000 }), { code: "unreachable" })
  await settle()
  await clock.pass(9_000)
  assert.equal(requests, 1)
  await clock.pass(7_000)
  assert.equal(requests, 2)
  await rejected
})

test("key patterns reach the node, and omitted kinds reach the caller", async () => {
  const page = { actors: [], more: false, indexed: true, omittedKinds: ["visit"] }
  const { actors, requests } = clientWith([200, page], [200, page])
  assert.deepEqual((await actors.list({ key: ["org-1/%", "org-2"] })).omittedKinds, ["visit"])
  assert.deepEqual(requests[0].url.searchParams.getAll("key"), ["org-1/%", "org-2"])

  const { warn } = console
  /** @type {string[]} */
  const warnings = []
  console.warn = text => warnings.push(text)
  try {
    for await (const actor of actors.all()) assert.fail(`unexpected actor ${actor.kind}`)
  } finally { console.warn = warn }
  assert.match(warnings.join(), /visit/)
})
