import assert from "node:assert/strict"
import { test } from "node:test"
import { escapedPath } from "../../src/node-urls.js"
import { merge } from "../../src/changes.js"

const pages = "../../../../inspector/pages/inspector"
const { explain } = await import(`${pages}/sentence.js`)
const { clock, duration, instant, timeZone } = await import(`${pages}/words.js`)
const route = await import(`${pages}/route.js`)
const { changes } = await import(`${pages}/cluster-changes.js`)
const { filterOf, queryOfFilter, typedCondition } = await import(`${pages}/filter.js`)
const { controlOf, isForChild } = await import(`${pages}/remedies.js`)
const { appendSample, parseMetrics, quantiles, rates } = await import(`${pages}/metrics.js`)

const now = Date.parse("2026-03-01T12:00:00Z")
const time = seconds => new Date(now + seconds * 1_000).toISOString()

test("a sentence counts the retrying steps, and names the first", () => {
  const failures = [{ type: "A", message: "b" }]
  const entries = [137, 42].map((item, index) => ({
    status: "retrying", path: `items/${item}/send`, attempts: 9 - index, retryAt: time(30), failures,
  }))
  for (const status of ["retrying", "running"]) {
    const { text, end, detail } = explain({ run: { status, since: time(-60) } }, entries, now)
    assert.match(end, /2 steps are retrying/)
    assert.match(`${text} ${detail}`.match(/items\/\d+/)[0], /42/)
  }
})

test("a time can be shown in UTC, and can name its zone", context => {
  const zone = process.env.TZ
  context.after(() => {
    timeZone.isUTC = false
    process.env.TZ = zone ?? ""
  })
  timeZone.isUTC = true
  process.env.TZ = "Asia/Tokyo"
  assert.equal(clock(time(11 * 3_600), now, { namesZone: true }), "23:00:00 UTC")
  assert.match(clock(time(13 * 3_600), now), /2 Mar.* 01:00:00$/)
})

test("a node's URL keeps the scheme that the node advertises", () => {
  assert.deepEqual(["a:7420", "https://a:7443"].map(route.originOf), ["http://a:7420", "https://a:7443"])
})

test("a sentence says what a run waits for, since when, and who can end that", () => {
  const cases = [
    [{ status: "waiting", waitingFor: 'a message in "approval"',
      activity: { type: "message", queues: ["approval"] } }, [],
      "Waiting for a message in “approval” for 1 h.", "Send a message to continue the run.",
        "send:approval"],
    [{ status: "waiting", waitingFor: 'a message in "a" or "b"',
      activity: { type: "message", queues: ["a", "b"] } },
      [{ status: "waiting", deadline: time(60) }],
      "Waiting for a message in “a” or “b” for 1 h.", /times out/, "send:a"],
    [{ status: "waiting", waitingFor: "the answer of bank/main",
      activity: { type: "response", target: "bank/main" } },
      [], /answer of bank\/main/, /that actor/, "cancel"],
    [{ status: "sleeping", waitingFor: "its time" }, [{ status: "sleeping", until: time(3 * 86_400) }],
      /^Sleeping until .*4 Mar/, "The run wakes in 3 d.", "cancel"],
    [{ status: "retrying", waitingFor: 'the next attempt of step "jobs/#4/pay"' },
      [{ status: "retrying", path: "jobs/#4/pay", attempts: 7, startedAt: time(-120), retryAt: time(30) }],
      "Step “pay” of iteration #4 has failed 7 times in 2 min.", /starts in 30 s/, undefined],
    [{ status: "running", waitingFor: 'step "pay", attempt 3',
      activity: { type: "step", path: "pay", attempt: 3 } }, [],
      "Running step “pay” (attempt 3) for 1 h.", /returns/, "pause"],
    [{ status: "paused", reason: "ada has paused it: prices" }, [],
      "Paused for 1 h; ada has paused it: prices.", /Resume/, "resume"],
    [{ status: "stalled", reason: "no step" }, [], /^Stalled/, "No data was lost.", undefined],
    [{ status: "quarantined" }, [], /^Quarantined/, /release/, undefined],
    [{ status: "failed", failure: { type: "A", message: "b" } }, [], "Failed 1 h ago, after 1 h.",
      "", undefined],
    [{ status: "completed" }, [], "Completed 1 h ago, after 1 h.", "", "restart"],
    [{ status: "somethingNew" }, [], "The run has been somethingNew for 1 h.", "", undefined],
  ]
  for (const [run, entries, text, end, offer] of cases) {
    const said = explain({ run: { since: time(-3_600), startedAt: time(-7_200), ...run } }, entries, now)
    for (const [is, expected] of [[said.text, text], [said.end, end]]) {
      if (expected instanceof RegExp) assert.match(is, expected)
      else assert.equal(is, expected)
    }
    assert.equal(said.offers[0], offer)
  }
})

test("a child that its parent cancels is not cancelled by hand", () => {
  const failure = { type: "cancelled by hand", message: "cancelled by order/a" }
  const { detail } = explain({ run: { status: "rollingBack", since: time(-1), failure } }, [], now)
  assert.equal(detail, "cancelled by order/a")
})

test("lengths of time", () => {
  const cases = [[0, "0 ms"], [12.4, "12 ms"], [1_234, "1.2 s"], [59_900, "1 min"], [125_000, "2 min 5 s"],
    [3_600_000, "1 h"], [90_000_000, "1 d 1 h"], [-5, "0 s"], [NaN, "0 s"]]
  for (const [ms, text] of cases) assert.equal(duration(ms), text)
  assert.equal(instant("1970-01-01T00:00:00.000Z"), undefined)
  assert.equal(instant(253402300800000000n), 253402300800000)
})

test("each place has a URL that leads there again", () => {
  const places = [
    { page: "home", query: { kind: "order", key: "a b&c=d#?/" } }, { page: "cluster", query: {} },
    { page: "actor", kind: "order", key: ["a/b", "", "#?%", "🐦", ".."],
      query: { view: "graph", at: "loop/#3/x?y" } },
  ]
  for (const place of places) assert.deepEqual(route.parse(route.link(place)), place)
  assert.equal(route.parse("#/actors/order/%zz").page, "home")
  assert.deepEqual(route.typedAddress("http://127.0.0.1:7420/actors/order/a%20b").key, ["a b"])
  assert.equal(route.typedAddress("just words"), undefined)
  const paths = [[["a/b", ""], "a%2Fb,"], [["x", "history"], "x,history"], [["a,b", ".."], "a%2Cb,.."]]
  for (const [key, path] of paths) assert.equal(route.requestPath({ kind: "k", key }), `v2/actors/k/${path}`)
  assert.equal(escapedPath(route.requestPath({ kind: "k", key: [".."] })), "v2/actors/k/~/escaped/~2E~2E")
})

test("changes are merged into what is known", () => {
  const entry = (sequence, status = "completed") => ({ sequence, path: `${sequence}`, kind: "step", at: "",
    status })
  const before = merge({}, { actor: { kind: "a" }, entries: [entry(1), entry(2, "running"), entry(3)] })
  const cases = [
    [{ entries: [entry(4)] }, "1 2 3 4"], [{ entries: [], retained: [[2, 3]] }, "2 3"],
    [{ entries: [entry(5), entry(2)], retained: [[1, 2], [5, 9]] }, "1 2 5"], [{}, "1 2 3"],
  ]
  for (const [payload, expected] of cases) {
    assert.equal(merge(before, payload).entries.map(({ sequence }) => sequence).join(" "), expected)
  }
  const after = merge(before, { entries: [entry(2)] })
  assert.equal(after.entries[1].status, "completed")
  assert.equal(after.entries[0], before.entries[0])
  const same = [entry(1), entry(2, "running"), entry(3)]
  assert.equal(merge(before, { entries: same, retained: [[1, 3]] }).entries, before.entries)
})

test("a failover is told in words", () => {
  const sight = (states, owners, state = "ok") =>
    ({ nodes: states.map((state, place) => ({ node: place + 1, state, gossip: "alive" })),
    partitions: owners.map((owner, partition) => ({ partition, owner, state: owner ? state : "unowned" })) })
  const texts = (before, after) => changes(before, after).map(({ text }) => text)
  const whole = sight(["up", "up"], [1, 2, 2])
  assert.deepEqual(texts(undefined, whole), [])
  assert.deepEqual(texts(whole, whole), [])
  const slow = { ...whole, nodes: whole.nodes.map(node => ({ ...node, slow: node.node === 2 })) }
  assert.deepEqual(texts(whole, slow), ["Node 2 is slow."])
  assert.deepEqual(texts(slow, whole), ["Node 2 is no longer slow."])
  assert.deepEqual(texts(whole, sight(["up", "down"], [1, 0, 0])),
    ["Node 2 is down.", "2 partitions have no owner."])
  assert.deepEqual(texts(whole, sight(["up", "down"], [1, 1, 1], "atRisk")),
    ["Node 2 is down.", "2 partitions moved from node 2 to node 1.", "3 partitions are missing a replica."])
  assert.deepEqual(texts(sight(["up", "up"], [1, 1, 1], "atRisk"), whole),
    ["2 partitions moved from node 1 to node 2.", "All partitions have an owner and all replicas."])
})

test("a problem's link selects exactly its group, also if the group has no step", () => {
  const filter = "kind=order&status=failed&errorType=A%26B&failing=true&missing=step"
  const { query } = route.parse(route.link({ query: queryOfFilter(filter) }))
  assert.equal(String(filterOf(query)),
    "errorType=A%26B&failing=true&kind=order&missing=step&status=failed")
  assert.equal(String(filterOf({ group: "stuck", q: " a ", view: "x", none: "kind" })),
    "q=a&status=stalled&status=quarantined")
})

test("a typed condition names an attribute or a filter, and other text is searched as it is", () => {
  for (const text of ["a<>1", "a>=", "a >> 1"]) assert.equal(typedCondition(text, ["a"]), undefined)
  const read = text => typedCondition(text, ["customer", "total"])
  assert.deepEqual([" Customer : “c 1” ", "total>=5", "error=a: b", "https://a", "step>1", "total"].map(read),
    [{ "attr.customer": "c 1" }, { "attr.total.gte": "5" }, { error: "a: b" }, undefined, undefined,
      undefined])
  assert.deepEqual(["customer == 'c'", "customer^=c"].map(read),
    [{ "attr.customer": "c" }, { "attr.customer.prefix": "c" }])
})

test("the filter keeps every condition of the URL, so that a bulk action selects no more actors", () => {
  assert.equal(`${filterOf({ failing: "false", createdBefore: "2d", none: "attr.a" })}`,
    "createdBefore=2d&failing=false&missing=attr.a")
})

test("rates and quantiles come from consecutive metrics, and a restart yields none", () => {
  const sample = (fast, all, seconds) => parseMetrics([
    "# HELP steps", `steps ${all}`, `took_bucket{operation="action",le="0.01"} ${fast}`,
    `took_bucket{operation="action",le="1"} ${all}`, `took_bucket{operation="action",le="+Inf"} ${all}`,
    `took_bucket{operation="await",le="+Inf"} ${1_000 * seconds}`,
  ].join("\n"), seconds * 1_000)
  const samples = [sample(0, 10, 0), sample(20, 30, 2), sample(21, 40, 4), sample(21, 40, 5), sample(1, 1, 6)]
  assert.deepEqual(rates(samples, "steps"), [10, 5, 0, undefined])
  assert.deepEqual(quantiles(samples, "took", 0.95), [0.01, 1, undefined, undefined])
})

test("the chart history survives storage, and drops old samples and those from before a clock change", () => {
  const append = (samples, minute) => JSON.parse(JSON.stringify(appendSample(samples,
    parseMetrics(`steps ${60 * minute}\ntook_bucket{le="+Inf"} ${minute}`, minute * 60_000),
    ["steps", "took"])))
  const samples = [0, 10, 11, 21, 20].reduce(append, [])
  assert.deepEqual(samples.map(sample => sample.time / 60_000), [10, 11, 20])
  assert.deepEqual([rates(samples, "steps"), quantiles(samples, "took", 1)], [[1, 1], [Infinity, Infinity]])
})

test("a remedy opens the dialog of its command, unless the dialog would ignore an option", () => {
  const control = (...words) => controlOf({ arguments: words })
  assert.deepEqual(control("runs", "restart", "--rollback", "order/a"),
    { command: "restart", values: { rollback: true } })
  assert.deepEqual(control("schedules", "run", "--name=--id", "--", "--name/a"),
    { command: "runSchedule", values: { schedule: "--id" } })
  assert.deepEqual(control("queues", "cancel", "a/b", "--queue", "q", "--message", "9007199254740993").values,
    { from: "q", message: 9007199254740993n })
  assert.equal(control("queues", "show", "a/b", "--queue", "q").view, "queues")
  assert.equal(control("queues", "redeliver", "a/b", "--body", "@corrected.json"), undefined)
  assert.equal(control("runs", "complete", "a/b", "--step", "charge/#0").command, "completeRollback")
  assert.deepEqual(control("runs", "complete", "a/b", "--step", "pay", "--result", "@result.json"),
    { command: "complete", values: { step: "pay" } })
  assert.deepEqual(control("runs", "recover", "a/b", "--repeat", "pay"),
    { command: "repeat", values: { step: "pay" } })
  assert.equal(control("tasks"), undefined)
})

test("the recovery of a child does not open the dialog of its parent", () => {
  const all = ["recover part/a", "recover order/a", "restart order/a"]
    .map(line => ({ arguments: ["runs", ...line.split(" ")] }))
  assert.deepEqual(all.map(remedy => isForChild(remedy, all)), [true, false, false])
})
