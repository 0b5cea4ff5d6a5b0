import assert from "node:assert/strict"
import { getEventListeners } from "node:events"
import { test } from "node:test"
import { TestWorld, chances, settle } from "../support/world.js"

const moved = { group: "node", code: "moved", message: "" }

/** Starts a stream on a connected client, and returns its first frame and the promise of its first value. */
function open(start, settings) {
  const world = new TestWorld(settings)
  const client = world.client()
  const stream = start(client.actor("room", "a"))
  const first = stream.next()
  first.catch(() => {})
  world.last.welcome()
  return { world, client, stream, first, call: world.last.take("call") }
}

async function collect(stream, values = []) {
  for await (const value of stream) values.push(value)
  return values
}

test("a stream sends nothing until it is read, and delivers its values before its error", async () => {
  const idle = new TestWorld()
  idle.client().actor("room", "a").callStream("tail")
  assert.equal(idle.sockets.length, 0)

  const { world, stream, first, call: { id } } = open(room => room.callStream("tail", 5))
  for (const value of ["a", null, "c"]) world.last.say({ type: "value", id, value })
  world.last.say({ type: "error", id, error: { group: "user", code: "broken", message: "" } })
  const values = [(await first).value]
  await assert.rejects(collect(stream, values), { code: "broken" })
  assert.deepEqual(values, ["a", null, "c"])
  assert.equal((await stream.next()).done, true)
})

test("the timeout applies only until the stream opens", async () => {
  const late = open(room => room.callStream("tail", null, { timeoutMs: 1_000 }))
  await late.world.clock.pass(1_000)
  await assert.rejects(late.first, { code: "timed_out" })

  const { world, first, call: { id } } = open(room => room.callStream("tail", null, { timeoutMs: 1_000 }))
  world.last.say({ type: "opened", id })
  await world.clock.pass(20_000)
  world.last.say({ type: "value", id, value: 1 })
  assert.equal((await first).value, 1)
})

test("break, return() and a signal cancel the call, also while a read is pending", async () => {
  const left = open(room => room.callStream("tail"))
  await left.stream.return()
  assert.deepEqual([await left.first, left.world.last.take("cancel").id],
    [{ done: true, value: undefined }, left.call.id])

  const controller = new AbortController()
  const { world, stream, first, call: { id } } =
    open(room => room.callStream("tail", 1, { signal: controller.signal }))
  for (const value of [1, 2]) world.last.say({ type: "value", id, value })
  await first
  controller.abort(new Error("enough"))
  await assert.rejects(stream.next(), /enough/)
  assert.equal(world.last.take("cancel").id, id)
  assert.equal(getEventListeners(controller.signal, "abort").length, 0)
})

test("a stream is resent before its first value, and needs a position afterwards", async () => {
  const { world, stream, first, call } = open(room => room.callStream("tail"))
  world.last.say({ type: "opened", id: call.id })
  world.last.lose();
  (await world.attempt()).welcome()
  const again = world.last.take("call")
  assert.deepEqual([again.seq, again.timeLeftMs], [call.seq, undefined])
  world.last.say({ type: "value", id: again.id, value: 1 })
  world.last.lose()
  assert.equal((await first).value, 1)
  await assert.rejects(stream.next(), { group: "stream", code: "interrupted" })
})

test("an open stream does not keep the node from discarding later replies", async () => {
  const { world, client, call } = open(room => room.callStream("tail"))
  world.last.say({ type: "value", id: call.id, at: "1", value: 1 })
  client.actor("room", "a").call("other").catch(() => {})
  assert.equal(world.last.take("call").acked, call.seq)
  client.close()
})

test("an ordinary action is a stream of its result, and closing the client ends a stream", async () => {
  const plain = open(room => room.callStream("count"))
  plain.world.last.say({ type: "reply", id: plain.call.id, output: 7 })
  assert.deepEqual([(await plain.first).value, await collect(plain.stream)], [7, []])
  const { client, first } = open(room => room.readStream("answer"))
  client.close()
  await assert.rejects(first, { code: "closed" })
})

for (let seed = 1; seed <= 20; seed++) {
  test(`a slow reader gets each event once, in bounded memory, across failovers (seed ${seed})`, async () => {
    const random = chances(seed)
    const [total, window] = [300, 8]
    const { world, stream, first, call } = open(room => room.readStream("answer"), { streamWindow: window })
    assert.deepEqual([call.action, call.input, call.seq], ["apus:stream", { name: "answer" }, undefined])
    const values = []
    let reading = first
    let isDone = false
    const read = () => reading.then(({ value, done }) => {
      if (!done) values.push(value)
      isDone = done
      reading = undefined
    })
    read()
    let served = { id: call.id, credit: call.credit, sent: 0 }
    for (let round = 0; !isDone; round++) {
      assert.ok(round < 20_000, `stuck after ${values.length} values`)
      for (const frame of world.last.hear()) {
        if (frame.type === "call") {
          served = { id: frame.id, credit: frame.credit, sent: Number(frame.after ?? 0) }
        }
        if (frame.type === "credit" && frame.id === served?.id) served.credit += frame.credit
      }
      const chance = random()
      if (chance < 0.02 && served) {
        world.last.lose();
        (await world.attempt()).welcome()
        served = undefined
      } else if (chance < 0.04 && served) {
        world.last.say({ type: "error", id: served.id, error: moved })
        served = undefined
        await world.clock.pass(1_000)
      } else if (chance < 0.7 && served?.sent === total) {
        world.last.say({ type: "reply", id: served.id, output: null })
      } else if (chance < 0.7 && served?.credit > 0) {
        served.credit--
        world.last.say({ type: "value", id: served.id, at: String(++served.sent), value: served.sent })
        assert.ok(served.sent - values.length <= window + 1)
      } else if (chance >= 0.7 && !reading) {
        reading = stream.next()
        read()
      }
      await settle()
    }
    assert.deepEqual(values, Array.from({ length: total }, (_, index) => index + 1))
    assert.equal(stream.position, String(total))
  })
}

test("a read that follows an abandoned read also receives the stream's error", async () => {
  const { world, stream, call: { id } } = open(room => room.callStream("tail"))
  const second = stream.next()
  world.last.say({ type: "error", id, error: { group: "user", code: "broken", message: "" } })
  await assert.rejects(second, { code: "broken" })
})
