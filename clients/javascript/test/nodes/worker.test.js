import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { after, before, test } from "node:test"
import { setTimeout as pause } from "node:timers/promises"
import { RetryAfter, Unretryable, createClient } from "../../src/index.js"
import { begin } from "../support/children.js"
import { Nodes } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"
import { until } from "../support/until.js"

const token = "javascript-worker-tests-operator-token"
const leaseMs = 4_000
/** @type {Nodes} */
let nodes
/** @type {import("../../src/client.js").Client} */
let client

before(async () => {
  nodes = await Nodes.start({ token, args: ["--job-lease-seconds", String(leaseMs / 1_000)] })
  client = createClient(nodes.urls[0], { WebSocket, token })
})
after(async () => {
  client.close()
  await nodes.stop()
})

async function ask(path, body) {
  const request = { method: body ? "POST" : "GET", headers: { Authorization: `Bearer ${token}` } }
  return (await fetch(nodes.urls[0] + path, { ...request, body: JSON.stringify(body) })).json()
}

async function start(task, input, options) {
  const run = client.actor("remoteJob", [randomUUID(), "ü,/"])
  await run.create({ task, input, ...options })
  return run
}

const ended = run => until("the run ends", async () => {
  const description = await run.get()
  return ["completed", "failed"].includes(description.run.status) && description
})
const output = async run => (await ended(run)).run.output

/** Starts a worker for a new task, and stops it at the end of the test. */
function work(context, handler, task = randomUUID(), own = client) {
  const worker = own.work(task, { handleSignals: false, drainTimeoutMs: 0, onError() {} }, handler)
  context.after(() => worker.stop())
  return task
}

const slotsOf = async task => (await ask(`/tasks/${task}`)).workers.map(worker => worker.slots).join()

test("a job with a task token has input, progress and blobs", async context => {
  const task = randomUUID()
  const access = await ask("/access", { may: ["work"], tasks: [task] })
  const restricted = createClient(nodes.urls[0], { WebSocket, token: access.token })
  work(context, async (job, { file }) => {
    for (let number = 0; number < 1_100; number++) void job.emit(number)
    return job.blobs.store((await new Response(job.blobs.read(file)).text()).toUpperCase())
  }, task, restricted)
  context.after(() => restricted.close())
  const run = await start(task, { file: await client.actor("remoteFiles", "a").blobs.store("å".repeat(9)) })
  assert.equal(await new Response(run.blobs.read(await output(run))).text(), "Å".repeat(9))
  const values = []
  for await (const event of run.readStream("progress")) {
    if (event.type === "value" && values.push(event.value) === 1_100) break
  }
  assert.deepEqual(values, Array.from({ length: 1_100 }, (_, number) => number))
  await assert.rejects(restricted.work("other", () => {}).done, { code: "forbidden" })
})

test("errors follow the retry policy, and a retry gets the checkpoint", async context => {
  class Corrupt extends Unretryable {}
  const task = work(context, async (job, mistake) => {
    if (mistake === "corrupt") throw new Corrupt("half of \ud83d")
    if (mistake === "unprintable") throw Object.create(null)
    if (mistake === "large") return "x".repeat(2_000_000)
    if (job.attempt > 1) return [job.attempt, job.checkpoint]
    await job.heartbeat({ checkpoint: 0 })
    throw new RetryAfter(10)
  })
  assert.deepEqual(await output(await start(task, "once")), [2, 0])
  const { type, message, attempts } = (await ended(await start(task, "corrupt"))).state.failure
  assert.deepEqual([type, message, attempts], ["Corrupt", "half of \ufffd", 1])
  assert.match((await ended(await start(task, "large"))).state.failure.message, /has 2000002 bytes/)
  const unprintable = await start(task, "unprintable", { retries: 0 })
  assert.match((await ended(unprintable)).state.failure.message, /cannot be converted to text/)
})

test("a cancelled handler is aborted, and keeps its slot until it returns", async context => {
  const events = []
  const task = work(context, async (job, waits) => {
    if (!waits) return "next"
    events.push("started")
    await once(job.signal, "abort")
    events.push(await job.emit(1).catch(error => error.code))
    await until("the test lets the handler return", () => events.includes("leave"))
  })
  const run = await start(task, true)
  await until("the handler starts", () => events.length > 0)
  await run.cancel()
  await until("the slot is withdrawn", async () => await slotsOf(task) === "0")
  assert.deepEqual(events, ["started", "lost"])
  events.push("leave")
  assert.equal(await output(await start(task, false)), "next")
})

test("a next job has progress and blobs, and can be cancelled", async context => {
  let nextJobs = 0
  class CountingSocket extends WebSocket {
    /** @param {any[]} parameters */
    constructor(...parameters) {
      super(...parameters)
      this.addEventListener("message", ({ data }) => { nextJobs += Number(data.includes('"next":{')) })
    }
  }
  const counting = createClient(nodes.urls[0], { WebSocket: CountingSocket, token })
  /** @type {import("../../types/index.js").Job[]} */
  const waiting = []
  const task = work(context, async job => {
    if (job.step === "job-0") return
    await job.emit(await job.blobs.store("text"), { checkpoint: 1 })
    waiting.push(job)
    await once(job.signal, "abort")
  }, randomUUID(), counting)
  context.after(() => counting.close())
  // On a busy machine, the permit can expire before the first job ends.
  await until("a finish has started the second job", async () => {
    const run = await start(task, null, { steps: 2, retries: 0 })
    const job = await until("the second job waits", () => waiting.pop())
    await run.cancel()
    await until("the handler is aborted", () => job.signal.aborted)
    return nextJobs > 0
  })
})

test("a job continues through a restart of its node", async context => {
  let [starts, hasRestarted] = [0, false]
  const task = work(context, async job => {
    starts++
    while (!hasRestarted) await job.emit(0, { checkpoint: 0 }).then(() => pause(50))
    return job.attempt
  })
  const run = await start(task, null)
  await until("the handler starts", () => starts > 0)
  await nodes.all[0].stop()
  await nodes.begin(0)
  hasRestarted = true
  assert.deepEqual([await output(run), starts], [1, 1])
  assert.equal(await output(await start(task, null)), 1)
})

const needsThread = { skip: !process.getBuiltinModule && "needs Node.js 20.16" }

test("only the reports of a handler that blocks the event loop restart its timeout", needsThread, async context => {
  const task = work(context, (job, reports) => {
    for (let index = 0; index < 8; index++) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600)
      if (reports) job.emit(index)
    }
    return job.attempt
  })
  const options = { timeoutMs: 2_500, retries: 0 }
  assert.equal(await output(await start(task, true, options)), 1)
  const silent = await start(task, false, options)
  await ended(silent)
  assert.match(JSON.stringify(await silent.history()), /TimedOut/)
})

test("a slow upload restarts the timeout before it has filled a part", async context => {
  async function* trickle() {
    for (let index = 0; index < 8; index++) yield pause(500, new Uint8Array(1))
  }
  const task = work(context, async job => (await job.blobs.store(trickle())).size)
  assert.equal(await output(await start(task, null, { timeoutMs: 2_500, retries: 0 })), 8)
})

test("an upload that outlives its job causes no unhandled rejection", async context => {
  let hasEnded = false
  const task = work(context, job => {
    job.blobs.store((async function* () {
      await until("the run ends", () => hasEnded)
      yield new Uint8Array(1)
    })())
    return 1
  })
  assert.equal(await output(await start(task, null)), 1)
  hasEnded = true
  await pause(1_000)
})

test("a blocked event loop keeps its lease, and SIGTERM releases a job", needsThread, async context => {
  const task = randomUUID()
  const program = `
    import { createClient } from "${new URL("../../src/index.js", import.meta.url)}"
    import { WebSocket } from "${new URL("../support/sockets.js", import.meta.url)}"
    const client = createClient("${nodes.urls[0]}", { WebSocket, token: "${token}" })
    client.work("${task}", { drainTimeoutMs: 100 }, async (job, blocks) => {
      if (blocks) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${1.5 * leaseMs})
      if (blocks) return job.attempt
      await job.heartbeat({ checkpoint: "halfway" })
      process.kill(process.pid, "SIGTERM")
      await new Promise(resolve => job.signal.addEventListener("abort", resolve))
    })`
  const child = begin(process.execPath, ["--input-type=module", "--eval", program], { stdio: "inherit" })
  context.after(() => child.kill("SIGKILL"))
  const exit = once(child, "exit")
  assert.equal(await output(await start(task, true)), 1)
  const run = await start(task, false)
  assert.deepEqual(await exit, [0, null])
  work(context, job => job.checkpoint, task)
  assert.equal(await output(run), "halfway")
  assert.doesNotMatch(JSON.stringify(await run.history()), /WorkerLost/)
})
