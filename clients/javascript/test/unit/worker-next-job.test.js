import assert from "node:assert/strict"
import { once } from "node:events"
import { test } from "node:test"
import { Slots } from "../../src/index.js"
import { TestWorld, settle } from "../support/world.js"

const lost = { group: "lease", code: "lost", message: "" }

/** @param {string} input @param {string} [lease] @returns {object} */
const assignment = (input, lease) => ({ input, lease, leaseMs: 3_600_000 })

/** The tasks `a` and `b`, which share one slot, and a node whose events and responses come from the test. */
class Script {
  world = new TestWorld()
  client = this.world.client()
  /** @type {import("../../types/index.js").Job[]} */
  jobs = []
  /** @type {string[]} */
  inputs = []
  /** Lets the handler with the input `wait` return. */
  open = () => {}
  /** The ID of each task's latest stream. @type {Map<string, number>} */
  #streams = new Map()
  /** The job requests that the test has not taken. @type {any[]} */
  #calls = []

  /**
   * @param {import("node:test").TestContext} context
   * @param {number} [drainTimeoutMs]
   * @returns {Promise<Script>}
   */
  static async start(context, drainTimeoutMs = 60_000) {
    const script = new Script()
    const options = { slots: new Slots(1), handleSignals: false, drainTimeoutMs, onError() {} }
    const handler = (job, input) => script.#handle(job, input)
    script.workers = ["a", "b"].map(task => script.client.work(task, options, handler))
    context.after(() => {
      for (const worker of script.workers) worker.done.catch(() => {})
      script.client.close()
    })
    await settle()
    script.world.last.welcome()
    await script.#receive()
    return script
  }

  /** @param {string} type @param {string} lease @param {{ task?: string, next?: boolean }} [members] */
  async send(type, lease, { task = "a", next } = {}) {
    const value = { type, lease, kind: "video", key: ["v"], next }
    this.world.last.say({ type: "value", id: this.#streams.get(task), value })
    await this.#receive()
  }

  /** @param {string} operation @param {string} lease @returns {Promise<any>} the next request's frame */
  async expect(operation, lease) {
    await this.#receive()
    const call = this.#calls.shift()
    assert.deepEqual([call?.action, call?.input.lease], [`apus:job-${operation}`, lease])
    return call
  }

  /** @param {{ id: number }} call @param {object} [output] @returns {Promise<void>} */
  respond({ id }, output = {}) {
    this.world.last.say({ type: "reply", id, output })
    return this.#receive()
  }

  /** @param {{ id: number }} call @param {object} error @returns {Promise<void>} */
  reject({ id }, error) {
    this.world.last.say({ type: "error", id, error })
    return this.#receive()
  }

  /** @param {string} input @param {{ next?: boolean }} [permit] */
  async begin(input, permit = { next: true }) {
    await this.send("offer", "first", permit)
    await this.respond(await this.expect("start", "first"), assignment(input))
  }

  async expectFreeSlot() {
    await this.send("offer", "later")
    await this.reject(await this.expect("start", "later"), lost)
    assert.deepEqual(this.#calls, [])
  }

  async #receive() {
    await settle()
    for (const frame of this.world.last.hear()) {
      if (frame.action === "apus:work") {
        this.#streams.set(frame.key[0], frame.id)
        this.world.last.say({ type: "opened", id: frame.id })
      } else if (frame.type === "call") {
        this.#calls.push(frame)
      }
    }
  }

  /** @param {import("../../types/index.js").Job} job @param {string} input @returns {Promise<string>} */
  async #handle(job, input) {
    this.jobs.push(job)
    this.inputs.push(input)
    if (input === "fail") throw new Error("the disk is full")
    if (input === "emit") void job.emit(1)
    if (input === "upload") void job.blobs.store("text")
    if (input === "wait") {
      const opened = new Promise(resolve => { this.open = () => resolve(undefined) })
      await Promise.race([opened, once(job.signal, "abort")])
    }
    return input
  }
}

test("each next job has its own lease and reports", async context => {
  const script = await Script.start(context)
  await script.begin("emit")
  for (const [lease, output] of [["first", { next: assignment("emit", "second") }], ["second", {}]]) {
    const beat = await script.expect("beat", lease)
    assert.deepEqual([beat.input.offset, beat.input.values], [0, [1]])
    await script.respond(beat)
    const finish = await script.expect("finish", lease)
    assert.deepEqual(finish.input, { lease, output: "emit", next: true })
    await script.respond(finish, output)
  }
  await script.expectFreeSlot()
  assert.deepEqual(script.inputs, ["emit", "emit"])
})

test("only a success with a permit asks for the next job", async context => {
  for (const [input, permit] of [["done", {}], ["fail", { next: true }]]) {
    const script = await Script.start(context)
    await script.begin(input, permit)
    assert.equal((await script.expect("finish", "first")).input.next, undefined)
  }
})

test("a suspect does not ask for the next job", async context => {
  const script = await Script.start(context)
  await script.send("offer", "first", { next: true })
  await script.reject(await script.expect("start", "first"), { ...lost, code: "suspect" })
  await script.respond(await script.expect("start", "first"), assignment("done"))
  const finish = await script.expect("finish", "first")
  await script.respond(finish)
  assert.deepEqual(finish.input, { lease: "first", output: "done" })
})

test("a draining worker does not ask for the next job", async context => {
  const script = await Script.start(context)
  await script.begin("wait")
  void script.workers[0].stop()
  script.open()
  assert.deepEqual((await script.expect("finish", "first")).input, { lease: "first", output: "wait" })
})

test("a waiting offer of another task receives the shared slot", async context => {
  const script = await Script.start(context)
  await script.begin("wait")
  await script.send("offer", "other", { task: "b", next: true })
  script.open()
  const finish = await script.expect("finish", "first")
  assert.equal(finish.input.next, undefined)
  await script.respond(finish)
  await script.respond(await script.expect("start", "other"), assignment("done"))
  assert.equal((await script.expect("finish", "other")).input.next, true)
})

for (const [drainTimeoutMs, outcome] of [[60_000, { output: "two" }], [0, { released: true }]]) {
  test(`a repeated finish still asks during a drain of ${drainTimeoutMs} ms`, async context => {
    const script = await Script.start(context, drainTimeoutMs)
    await script.begin("one")
    await script.expect("finish", "first")
    const stopped = script.workers[0].stop()
    script.world.last.lose()
    await script.world.clock.pass(1)
    await script.world.attempt()
    script.world.last.welcome()
    const repeated = await script.expect("finish", "first")
    assert.deepEqual(repeated.input, { lease: "first", output: "one", next: true })
    await script.respond(repeated, { next: assignment("two", "second") })
    const finish = await script.expect("finish", "second")
    assert.deepEqual(finish.input, { lease: "second", ...outcome })
    await script.respond(finish)
    await stopped
    assert.equal(script.inputs.includes("two"), "output" in outcome)
  })
}

test("an upload that outlives its job does not cancel the next job", async context => {
  const script = await Script.start(context)
  await script.begin("upload")
  const finish = await script.expect("finish", "first")
  await script.reject(await script.expect("blob", "first"), lost)
  await script.respond(finish, { next: assignment("two", "second") })
  assert.deepEqual(script.inputs, ["upload", "two"])
})

test("a cancellation applies to an assignment in flight", async context => {
  const script = await Script.start(context)
  await script.begin("one")
  const finish = await script.expect("finish", "first")
  await script.send("cancel", "first")
  await script.respond(finish, { next: assignment("two", "second") })
  await script.expectFreeSlot()
  assert.deepEqual(script.inputs, ["one"])
})

test("a cancellation that arrives together with the assignment is not missed", async context => {
  for (let delay = 0; delay < 20; delay++) {
    const script = await Script.start(context)
    await script.begin("one")
    const finish = await script.expect("finish", "first")
    script.world.last.say({ type: "reply", id: finish.id, output: { next: assignment("wait", "second") } })
    for (let microtask = 0; microtask < delay; microtask++) await Promise.resolve()
    await script.send("cancel", "first")
    await script.expectFreeSlot()
  }
})

test("events name a next job by its offer", async context => {
  const script = await Script.start(context)
  await script.begin("one")
  await script.respond(await script.expect("finish", "first"), { next: assignment("wait", "second") })
  await script.send("offer", "first", { next: true })
  await script.send("cancel", "first")
  assert.deepEqual(script.jobs.map(job => job.signal.aborted), [false, true])
  await script.expectFreeSlot()
})
