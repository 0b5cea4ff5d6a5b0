import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, settle } from "../support/world.js"

const entry = (sequence, status = "completed") =>
  ({ sequence, path: `${sequence}`, kind: "step", at: `${sequence}`, status })

/** Observes an actor, and lets a node hear of it. */
async function observe() {
  const world = new TestWorld()
  const client = world.client()
  const sights = []
  const stop = client.actor("order", "a").observe(sight => sights.push(sight))
  world.last.welcome()
  await settle()
  const [{ id, ...frame }] = world.last.hear()
  assert.deepEqual(frame, { type: "subscribe", kind: "order", key: ["a"], event: "@changes" })
  const say = (at, payload) =>
    world.last.say({ type: "event", id, event: "@changes", at, payload: { ...payload, at } })
  const told = () => sights.splice(0).map(({ actor, entries, isCurrent }) =>
    `${actor?.state} ${entries?.map(({ sequence, status }) => `${sequence}${status[0]}`).join(" ")}`
    + (isCurrent ? "" : " stale"))
  return { world, client, stop, id, say, told }
}

test("a node tells what changes, and goes on from there after a lost connection", async () => {
  const { world, client, stop, id, say, told } = await observe()
  world.last.say({ type: "reply", id, subscribed: true })
  say("1.1", { actor: { state: 1 }, entries: [entry(1)], retained: [[1, 3]], more: true })
  assert.deepEqual(told(), [])
  say("1.2", { actor: { state: 1 }, entries: [entry(2), entry(3, "running")], retained: [[1, 3]] })
  assert.deepEqual(told(), ["1 1c 2c 3r"])
  say("1.3", { actor: { state: 2 }, entries: [entry(3)], retained: [[2, 3]] })
  assert.deepEqual(told(), ["2 2c 3c"])

  world.last.lose()
  assert.deepEqual(told(), ["2 2c 3c stale"])
  ;(await world.attempt()).welcome()
  await settle()
  assert.equal(world.last.hear().find(frame => frame.type === "subscribe").after, "1.3")
  say("1.4", { actor: null, entries: [], retained: [] })
  assert.deepEqual(told(), ["undefined "])
  stop()
  assert.deepEqual(world.last.hear().map(({ type }) => type), ["unsubscribe"])
  client.close()
})
