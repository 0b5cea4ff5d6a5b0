import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, settle } from "../support/world.js"

const options = { handleSignals: false, drainTimeoutMs: 60_000, onError() {} }

/** Refuses connections for a minute, and returns the longest pause between them. @param {TestWorld} world */
async function outage(world) {
  const end = world.clock.now() + 60_000
  let longest = 0
  while (world.clock.now() < end) {
    const since = world.clock.now()
    world.last.lose()
    await world.attempt()
    longest = Math.max(longest, world.clock.now() - since)
  }
  return longest
}

test("a client keeps its pauses short until its last worker has ended", async () => {
  const world = new TestWorld()
  const client = world.client()
  const workers = ["resize", "encode"].map(task => client.work(task, options, () => {}))
  await settle()
  world.last.welcome()
  for (const worker of workers) {
    assert.ok(await outage(world) <= 1_010)
    await worker.stop()
  }
  assert.ok(await outage(world) >= 15_000)
  client.close()
})

test("a draining worker reconnects promptly, and delivers its job's output", async () => {
  const world = new TestWorld()
  const client = world.client()
  const handler = () => new Promise(resolve => world.clock.after(500, () => resolve("done")))
  const worker = client.work("resize", { ...options, drainTimeoutMs: Infinity }, handler)
  await settle()
  world.last.welcome()
  const { id } = world.last.take("call")
  world.last.say({ type: "opened", id })
  world.last.say({ type: "value", id, value: { type: "offer", lease: "l", kind: "video", key: ["a"] } })
  await settle()
  const output = { leaseMs: 3_600_000, timeoutMs: 3_000 }
  world.last.say({ type: "reply", id: world.last.take("call").id, output })
  await settle()
  const stopped = worker.stop()

  assert.ok(await outage(world) <= 1_010)
  world.last.welcome()
  await world.clock.pass(1_000)
  const finish = world.last.hear().find(frame => frame.action === "apus:job-finish")
  assert.equal(finish.input.output, "done")
  world.last.say({ type: "reply", id: finish.id, output: {} })
  await stopped
  client.close()
})
