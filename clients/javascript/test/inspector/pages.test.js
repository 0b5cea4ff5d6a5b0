import assert from "node:assert/strict"
import { after, before, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { seriousFindings } from "../support/axe.js"
import { Chromium } from "../support/chromium.js"
import { Nodes, ask, programs } from "../support/nodes.js"
import { until } from "../support/until.js"

/** @type {Nodes} */
let nodes
/** @type {Chromium} */
let browser

before(async () => {
  if (!programs) throw new Error("APUS_PROGRAMS must be the folder of the built programs")
  nodes = await Nodes.start()
  browser = await Chromium.start()
})
after(async () => {
  await browser?.stop()
  await nodes?.stop()
})

const actor = path => `${nodes.urls[0]}/actors/${path}`
const evil = `<img src=x onerror="document.title='run'">`

/** A page that notes what the browser keeps it from, and whom it asks. */
async function open(hash) {
  const page = await browser.open("about:blank")
  /** Whom the page has asked, each time. @type {string[]} */
  const asked = []
  const hear = page.heard.bind(page)
  page.heard = (method, params) => {
    if (method === "Network.requestWillBeSent") asked.push(new URL(params.request.url).origin)
    if (method === "Network.webSocketFrameSent") asked.push(nodes.urls[0])
    hear(method, params)
  }
  await page.call("Page.addScriptToEvaluateOnNewDocument", { source: `
    window.refused = []
    addEventListener("securitypolicyviolation", event => refused.push(event.violatedDirective))` })
  await page.call("Page.navigate", { url: `${nodes.urls[0]}/${hash}` })
  return Object.assign(page, { asked, isSound: async () => {
    assert.deepEqual(page.complaints, [])
    assert.deepEqual(await page.evaluate("refused"), [])
    assert.deepEqual(asked.filter(origin => origin !== nodes.urls[0]), [])
  } })
}

/** Keys as somebody types them, one after the other. */
async function type(page, ...keys) {
  for (const key of keys) {
    const isText = [...key].length > 1 && !/^(Enter|Escape|Tab|Arrow\w+)$/.test(key)
    if (isText) await page.call("Input.insertText", { text: key })
    else {
      const code = { Enter: 13, Escape: 27, Tab: 9 }[key]
      const text = key === "Enter" ? "\r" : key.length === 1 ? key : undefined
      await page.call("Input.dispatchKeyEvent", { type: "keyDown", key, text, windowsVirtualKeyCode: code })
      await page.call("Input.dispatchKeyEvent", { type: "keyUp", key, windowsVirtualKeyCode: code })
    }
    // A person looks before the next key. Each level of views takes a frame.
    await page.evaluate(
      "(async () => { for (let i = 0; i < 4; i++) await new Promise(requestAnimationFrame) })()")
  }
}

test("by keyboard alone a run is found, gets its message, and is followed to its end", async () => {
  await ask(actor("order/order-1"), "PUT")
  await ask(actor("order/order-2"), "PUT")
  const page = await open("#/")
  await page.shows("All is well with 2 actors")
  await type(page, "/", "order-1", "Enter")
  await page.shows("Waiting for a message in “approval”")
  assert.equal(await page.evaluate("document.activeElement.localName"), "actor-page")
  await page.evaluate("document.querySelector('button.main').focus()")
  await type(page, "Enter")
  await page.shows("Adds a message to one of the actor's queues")
  // Submitting the form decides nothing.
  await page.evaluate("document.querySelector('dialog form').requestSubmit()")
  assert.equal((await ask(actor("order/order-1"))).run.status, "waiting")
  await page.evaluate(`[...document.querySelectorAll("dialog button")]
    .find(button => button.textContent === "Approve").focus()`)
  await type(page, "Enter")
  await page.shows("was added to the queue")
  await page.shows(/Completed .* ago/)
  await page.shows("fulfill-order")
  // Back to the list as it was filtered.
  await page.evaluate("history.back()")
  await page.shows(/^1 actor$/m)
  await page.isSound()
  await page.close()
})

test("keys that come faster than the page is drawn open the actor that they name", async () => {
  for (const key of ["quick-1", "quick-2"]) await ask(actor(`order/${key}`), "PUT")
  const page = await open("#/")
  for (const key of ["quick-1", "quick-2"]) await page.shows(key)
  for (const key of ["quick-1", "quick-2"]) {
    await page.evaluate(`{
      const press = key =>
        document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }))
      press("/")
      document.execCommand("insertText", false, "${key}")
      press("Enter")
    }`)
    await until("the actor is open",
      async () => await page.evaluate("location.hash") === `#/actors/order/${key}`)
    await page.shows("Waiting for a message in “approval”")
  }
  await page.close()
  for (const key of ["quick-1", "quick-2"]) await ask(actor(`order/${key}`), "DELETE")
})

test("messages and inputs are typed into fields of their types, or as JSON", async () => {
  await ask(actor("counter/typed"), "PUT")
  const page = await open("#/actors/counter/typed?view=queues")
  await page.shows("Send a message…")
  const begin = title => page.press(`${title}…`)
  const count = () => ask(actor("counter/typed/actions/getState"), "POST").then(({ output }) => output.count)

  await begin("Send a message")
  await page.shows("delta")
  await type(page, "Tab", "4x", "Enter")
  await page.shows("“delta” must be a whole number")
  await type(page, "Tab", " ")
  await page.shows("Message, as JSON")
  const text = await page.evaluate("document.querySelector('textarea').value")
  assert.deepEqual(JSON.parse(text), { delta: "4x" })
  await page.evaluate("document.querySelector('textarea').select()")
  await type(page, `{"delta":`, "Tab", " ")
  await page.shows("Invalid JSON")
  await page.evaluate("document.querySelector('textarea').select()")
  await type(page, `{"delta":40}`, "Tab", " ")
  await until("the field is back", () => page.evaluate("!document.querySelector('textarea')"))
  await page.click("dialog button.main")
  await page.shows("was added to the queue")
  await until("the message has counted", async () => await count() === 40)

  await begin("Call an action")
  await page.shows("getState")
  assert.equal(await page.evaluate("document.querySelector('dialog fieldset')"), null)
  await type(page, "i")
  await page.shows("as JSON")
  await type(page, "Tab", "2", "Enter")
  await page.shows("Result")
  assert.equal(await count(), 42)
  await page.isSound()
  await page.close()
})

test("what users have written stays text, wherever it is shown", async () => {
  const key = encodeURIComponent(evil)
  await ask(actor(`agent/${key}`), "PUT")
  await ask(`${actor(`agent/${key}`)}/queues/prompts`, "POST", { body: { content: evil } })
  await until("the agent has answered", async () =>
    (await ask(`${actor(`agent/${key}`)}/history`))
      .entries.some(entry => entry.path.endsWith("save-response")))
  const page = await open("#/")
  await page.shows(evil)
  const views = { "": "wait-prompt", graph: "wait-prompt", state: "Placement",
    events: "Subscribed to replied",
    blobs: "This actor has no blobs", database: "agent_usage" }
  for (const [view, text] of Object.entries(views)) {
    await page.evaluate(`location.hash = "#/actors/agent/${key}?view=${view}"`)
    await page.shows(evil)
    await page.shows(text)
  }
  await page.press("messages", ".tables")
  await page.shows("2 rows in")
  assert.equal(await page.evaluate("document.querySelectorAll('img, [onerror]').length"), 0)
  await page.isSound()
  await page.close()
})

test("everything that a filter names is paused at once, and the runs say who did it", async () => {
  for (const name of ["p-1", "p-2", "other"]) await ask(actor(`order/${name}`), "PUT")
  const page = await open("#/?kind=order&q=p-")
  await page.shows(/^2 actors$/m)
  await page.press("Pause…", ".menu")
  await page.shows("Pause 2 runs")
  await page.click("dialog button.main")
  await page.shows("2 of 2: 2 changed")
  const orders = await Promise.all(["p-1", "p-2", "other"].map(name => ask(actor(`order/${name}`))))
  const statuses = orders.map(({ run }) => run.status)
  assert.deepEqual(statuses, ["paused", "paused", "waiting"])
  await page.isSound()
  await page.close()
})

test("a bulk command changes only the confirmed runs, and lists those that it skipped", async () => {
  for (const name of ["bulk-1", "bulk-2"]) await ask(actor(`order/${name}`), "PUT")
  const page = await open("#/?kind=order&q=bulk-")
  await page.shows(/^2 actors$/m)
  await page.press("Cancel run…", ".menu")
  await page.shows("Cancel 2 runs")
  await ask(actor("order/bulk-3"), "PUT")
  await ask(`${actor("order/bulk-2")}/restart`, "POST", { repeat: ["*"], messages: "redeliver" })
  await page.click("dialog button.grave")
  await page.shows("1 changed, 0 unchanged, 0 failed, 1 skipped")
  await page.shows("order/bulk-2: skipped")
  const orders = await Promise.all([1, 2, 3].map(number => ask(actor(`order/bulk-${number}`))))
  assert.deepEqual(orders.map(({ run }) => run.status === "cancelled"), [true, false, false])
  await page.close()
})

test("new rows do not move those that somebody looks at", async () => {
  const page = await open("#/cluster")
  await page.shows("This is a single node")
  await page.evaluate(`{
    window.list = Object.assign(document.createElement("virtual-rows"), { id: "test", height: 28 })
    list.style.cssText = "position: fixed; inset: 0; height: 500px"
    window.rowsOf = (from, to) =>
      Array.from({ length: to - from }, (_, place) => ({ key: "row " + (from + place) }))
    list.rows = rowsOf(1000, 51000)
    document.body.append(list)
    // The second drawing must not undo a scroll that follows the first.
    list.showNow()
    list.scrollTop = 28 * 20000 + 5
  }`)
  /** @param {number} from @param {number} to */
  const showRows = async (from, to) => {
    await page.evaluate(`list.rows = rowsOf(${from}, ${to}); list.update()`)
    await until(`the list has the rows from ${from}`,
      () => page.evaluate(`list.querySelector('.row[aria-setsize="${to - from}"]') !== null`),
      () => page.evaluate("list.outerHTML"))
  }
  const top = () => page.evaluate(`{
    const rows = [...list.querySelectorAll(".row")]
    const row = rows.find(row => row.textContent === "row 21000");
    [row?.getBoundingClientRect().top, rows.length < 60]
  }`)
  await until("the list has scrolled", async () => typeof (await top())[0] === "number")
  const tops = [await top()]
  for (const [from, to] of [[500, 51_000], [990, 52_000], [20_990, 51_000]]) {
    await showRows(from, to)
    tops.push(await top())
  }
  assert.deepEqual(tops, Array(4).fill([tops[0][0], true]))
  await page.close()
})

test("hidden pages ask nothing", async () => {
  await ask(actor("order/hidden"), "PUT")
  const pages = []
  for (const [hash, text] of [["#/", "hidden"], ["#/actors/order/hidden", "hidden"], ["#/cluster", "single"]]) {
    const page = await open(hash)
    await page.shows(text)
    pages.push(page)
  }
  const other = await browser.open("about:blank")
  const isHidden = page => page.evaluate("document.visibilityState === 'hidden'")
  await until("all are hidden", async () => !(await Promise.all(pages.map(isHidden))).includes(false))
  await pause(500)
  const count = () => pages.map(page => page.asked.length)
  const before = count()
  await pause(2_500)
  assert.deepEqual(count(), before)
  for (const page of [...pages, other]) await page.close()
})

test("a node that asks for a token gets it from whoever looks at its pages", async () => {
  const closed = await Nodes.start({ token: "the-token-of-the-operator" })
  try {
    const page = await browser.open(`${closed.urls[0]}/#/`)
    await page.shows("Access token")
    await page.shows("This node requires an access token.")
    assert.equal(await page.evaluate("document.querySelectorAll('.away, .error, home-page').length"), 0)
    await type(page, "not-this-one-at-all", "Enter")
    await page.shows("The token is invalid")
    await type(page, "the-token-of-the-operator", "Enter")
    await page.shows("There are no actors")
    await page.close()

    const asOperator = (path, method, body) => fetch(`${closed.urls[0]}/${path}`,
      { method, body: JSON.stringify(body), headers: { authorization: `Bearer ${closed.token}` } })
    for (const path of ["order/visible", "counter/hidden"]) await asOperator(`actors/${path}`, "PUT")
    const { token } = await (await asOperator("access", "POST", { may: ["read"], kinds: ["order"] })).json()
    const limited = await browser.open(`${closed.urls[0]}/#/`)
    await limited.shows("Access token")
    await type(limited, token, "Enter")
    await limited.shows(/All is well with 1 actor|No problem was found/)
    await limited.shows("visible")
    await limited.shows(/Signed in as .* \(read-only\)/)
    assert.doesNotMatch(await limited.text, /counter|Bulk actions/)
    await limited.close()
  } finally {
    await closed.stop()
  }
})

test("the home page groups retrying runs by step, and applies a command to the group", async () => {
  await nodes.hinder({ path: "/v1/charges", status: 503 })
  for (const key of ["late-1", "late-2"]) await ask(actor(`orderProcessor/${key}`), "PUT")
  const page = await open("#/")
  // A run is not listed as retrying during an attempt, so the next attempts must be some seconds away.
  const isDelayed = async key => (await ask(`${actor(`orderProcessor/${key}`)}/history`)).entries
    .some(entry => Date.parse(entry.retryAt) > Date.now() + 4_000)
  await until("both retries are delayed", async () => await isDelayed("late-1") && await isDelayed("late-2"))
  await page.shows("2 runs retrying")
  await page.shows(/orderProcessor\/late-\d at step charge-payment/)
  await page.press("Retry now (2)…")
  await page.press("Retry 2", "dialog")
  await page.shows("2 of 2")
  for (const key of ["late-1", "late-2"]) await ask(`${actor(`orderProcessor/${key}`)}/cancel`, "POST", {})
  await nodes.release()
  await page.isSound()
  await page.close()
})

test("a problem offers Restart after a rollback, and the timeline marks Recover and Rewind", async () => {
  await nodes.hinder({ path: "/v1/charges", status: 402 })
  await ask(`${actor("checkout/declined")}/queues/orders`, "POST", { body: { id: "1" } })
  await ask(actor("orderProcessor/declined"), "PUT")
  const page = await open("#/")
  await page.shows("2 runs failed")
  await nodes.release()
  await page.shows("Show history")
  const offers = `[...document.querySelectorAll('.problems tr:has(a[href*="checkout/declined"]) button')]`
  assert.ok(!(await page.evaluate(`${offers}.map(button => button.textContent)`)).includes("Recover…"))
  for (const [command, kind, status] of [
    ["Restart", "checkout", "waiting"], ["Recover", "orderProcessor", "completed"],
  ]) {
    await page.press(`${command}…`, `.problems tr:has(a[href*="${kind}/declined"])`)
    if (command === "Restart") {
      await page.shows("1 message redelivered")
      assert.ok(await page.evaluate("document.querySelector('dialog button.grave').disabled"))
      await page.evaluate(`{
        const choice = document.querySelector("dialog select[name=messages]")
        choice.value = "redeliver"
        choice.dispatchEvent(new Event("change"))
      }`)
    }
    await page.press(`${command} 1`, "dialog")
    await page.shows(`${command} 1 of 1: 1 changed`)
    await until(`${kind} is ${status}`,
      async () => (await ask(actor(`${kind}/declined`))).run.status === status)
  }

  const bars = () => page.evaluate("document.querySelectorAll('.chart rect').length")
  const barsBefore = await until("the charts have bars", bars)
  await ask(`${actor("orderProcessor/declined")}/rewind`, "POST",
    { step: "fulfill", repeat: ["*"], by: "Ada" })
  await page.evaluate("location.hash = '#/actors/orderProcessor/declined'")
  await page.shows(/Recovered.* at [^]*Rewound by Ada at/)
  await until("each of the three steps has both marks",
    () => page.evaluate("document.querySelectorAll('.line .mark').length === 6"))
  await page.evaluate("location.hash = '#/'")
  await page.shows("Step attempts")
  assert.ok(await bars() >= barsBefore, "the charts keep their history")
  await page.isSound()
  await page.close()
})

test("an owed rollback is shown with its input, and is completed with a reason", async () => {
  await nodes.hinder({ path: "/v1/charges", status: 402 })
  await nodes.hinder({ path: "/inventory/release", status: 403 })
  await ask(`${actor("checkout/owing")}/queues/orders`, "POST", { body: { id: "order-77" } })
  const page = await open("#/")
  await page.shows("1 actor with an owed rollback")
  await page.evaluate("location.hash = '#/actors/checkout/owing?view=state'")
  await page.shows(/Owed rollbacks[^]*reserve-inventory[^]*order-77/i)
  await page.press("Complete rollback…", ".facts")
  await page.shows("Preview: ")
  await page.click("dialog input[name=reason]")
  await page.call("Input.insertText", { text: "released by hand" })
  await page.press("Complete rollback", "dialog")
  await page.shows(/Management commands[^]*released by hand/)
  await until("nothing is owed", async () => !(await ask(actor("checkout/owing"))).run.owedRollbacks)
  await nodes.release()
  await ask(actor("checkout/owing"), "DELETE")
  await page.isSound()
  await page.close()
})

test("an open race shows both branches, and its winner afterwards", async () => {
  await ask(actor("auction/lamp"), "PUT")
  const page = await open("#/actors/auction/lamp?view=graph")
  const labels = () => page.evaluate(`[...document.querySelectorAll(".node")]
    .map(node => node.getAttribute("aria-label").replace(/ · [^,]*/, "")).slice(1).join("\\n")`)
  const shows = expected =>
    until("the graph is right", async () => await labels() === expected.join("\n"), labels)
  await shows(["bid-or-expire, race of 2, running", "bid, branch, running", "wait-bid, message, waiting",
    "expire, branch, running", "auction-timeout, sleep, sleeping"])
  await ask(`${actor("auction/lamp")}/queues/bids`, "POST", { body: { amount: 5 } })
  await shows(["bid-or-expire, race, won by bid, completed", "bid, ★ winner, completed",
    "wait-bid, message, completed",
    "expire, lost the race, cancelled", "auction-timeout, sleep, cancelled", "finalize, step, completed"])
  await page.close()
})

test("axe-core finds no serious problem on any page, in either theme", async () => {
  await ask(actor("auction/open"), "PUT")
  const page = await open("#/")
  const views = {
    "/": "Commit latency", "/cluster": "single node", "/actors/auction/lamp?at=finalize": "Idempotency key",
    "/actors/auction/open?view=graph": "wait-bid", "/actors/orderProcessor/late-1?view=state": "Placement",
    "/actors/counter/typed?view=events": "event", "/actors/counter/typed?view=database": "Run query",
  }
  for (const [hash, text] of Object.entries(views)) {
    await page.evaluate(`location.hash = "#${hash}"`)
    await page.shows(text)
    assert.deepEqual(await seriousFindings(page), [], hash)
  }
  await page.press("Call an action…")
  await page.shows("Calls an action")
  assert.deepEqual(await seriousFindings(page), [], "dialog")
  await page.close()
})

test("the home page and the run name a task without a worker", async () => {
  await ask(actor("remoteJob/unserved"), "PUT", { task: "transcode", input: null })
  const page = await open("#/")
  await page.shows("1 task without a worker")
  assert.match(await page.evaluate(`document.querySelector("table.tasks tbody").innerText`),
    /transcode\s+1 step\s.*\s0 of 0 slots\s+No worker/)
  await page.evaluate(`location.hash = "#/actors/remoteJob/unserved"`)
  await page.shows("No worker is connected for task")
  await page.isSound()
  await page.close()
  await ask(actor("remoteJob/unserved"), "DELETE")
})

test("every page names a hold, and the overview names the kinds that it omits", async () => {
  const page = await open("#/cluster")
  await page.shows("single node")
  await page.evaluate(`{
    const real = fetch
    const additions = {
      "/status": { hold: "Run apus backup release." }, "/v2/problems": { omittedKinds: ["pay"] },
    }
    window.fetch = async (url, options) => {
      const response = await real(url, options)
      const added = additions[url.pathname]
      return added ? Response.json({ ...await response.json(), ...added }) : response
    }
    location.hash = "#/"
    dispatchEvent(new Event("command-finished"))
  }`)
  await page.shows("On hold. Run apus backup release.")
  await page.shows("Your token cannot list these kinds: pay.")
  await page.close()
})

test("times name their zone, and the sidebar switches all of them to UTC", async () => {
  const page = await open("#/actors/auction/lamp?at=finalize")
  await page.call("Emulation.setTimezoneOverride", { timezoneId: "Asia/Tokyo" })
  await page.call("Page.reload")
  await page.shows(/Started\s.*:\d\d GMT\+9/)
  await page.evaluate(`{
    const select = document.querySelector(".settings select")
    select.value = "UTC"
    select.dispatchEvent(new Event("change"))
  }`)
  await page.shows(/Started\s.*:\d\d UTC/)
  await until("no time is local", async () => !(await page.text).includes("GMT+9"))
  await page.evaluate("localStorage.clear()")
  await page.close()
})

// The last one: the node goes away.
test("a lost node is said calmly, and the page goes on when it is back", async () => {
  await ask(actor("order/order-9"), "PUT")
  const page = await open("#/actors/order/order-9")
  await page.shows("Waiting for a message in “approval”")
  await nodes.all[0].stop()
  await page.shows("The connection to this node is lost")
  await nodes.begin(0)
  await until("the notice is gone", async () => !(await page.text).includes("is lost"))
  await ask(`${actor("order/order-9")}/queues/approval`, "POST", { body: { approved: false } })
  await page.shows("cancel-order")
  assert.deepEqual(page.complaints, [])
  await page.close()
})

test("no page reports that all is well while the node is cut off", async () => {
  for (const hash of ["#/", "#/cluster"]) {
    const page = await open(hash)
    await page.evaluate(`{
      const real = fetch
      const error = { group: "node", code: "cut_off", message: "" }
      window.fetch = (url, options) => String(url).endsWith("/healthz")
        ? Promise.resolve(Response.json({ error }, { status: 503 })) : real(url, options)
    }`)
    await page.shows("This node cannot reach a majority of the cluster")
    assert.doesNotMatch(await page.evaluate("document.body.innerText"), /All is well/)
    await page.close()
  }
})
