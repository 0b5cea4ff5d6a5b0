import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld, chances } from "../support/world.js"

/**
 * Returns a client with an open link to each address, after a random idle time.
 * @param {number} seed
 */
async function connected(seed) {
  const random = chances(seed)
  const world = new TestWorld({ seed })
  const count = [1, 2, 8][seed % 3]
  const client = world.client(Array.from({ length: count }, (_, index) => `http://n${index}:1`))
  client.connect()
  await world.clock.pass(count * world.settings.stagger)
  assert.equal(world.sockets.length, count)
  for (const socket of world.sockets) {
    socket.welcome()
  }
  await world.clock.pass(random() * 9_000)
  return { world, client, random }
}

test("a link that makes progress is never dropped", async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const { world, client, random } = await connected(seed)
    const reply = client.actor("box", "a").call("echo", 1, { timeoutMs: Infinity })
    await world.clock.pass(0)
    const { socket, call } = world.sockets.map(each => ({ socket: each, call: each.take("call") }))
      .find(each => each.call)
    const acknowledgments = Array.from({ length: 30 }, () => ({ type: "pong", id: 0 }))
    const pieces = [...`{"type":"reply","id":${call.id},"output":"+.é"`].map(character => `+${character}`)
    for (const message of [...acknowledgments, ...pieces, ".}"]) {
      await world.clock.pass(random() * 1_900)
      assert.ok(!socket.isClosed, `seed ${seed}`)
      socket.say(message)
    }
    assert.equal(await reply, "+.é")
    client.close()
  }
})

test("silent links are replaced within ten seconds of a request", async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const { world, client } = await connected(seed)
    world.made = socket => world.clock.after(100, () => {
      socket.took = ({ type, id }) => {
        if (type === "call") world.clock.after(100, () => socket.say({ type: "reply", id, output: 1 }))
      }
      socket.welcome()
    })
    let outcome
    client.actor("box", "a").call("add", 1).catch(error => error).then(result => { outcome = result })
    await world.clock.pass(10_000)
    assert.equal(outcome, 1, `seed ${seed}`)
    client.close()
  }
})

test("a new subscription leaves a silent link within ten seconds, and then counts as idle", async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const { world, client } = await connected(seed)
    let subscribed
    world.made = socket => world.clock.after(100, () => {
      socket.took = ({ type, id }) => {
        if (type !== "subscribe") return
        subscribed = socket
        world.clock.after(100, () => socket.say({ type: "reply", id }))
      }
      socket.welcome()
    })
    client.actor("box", "a").on("changed", () => {})
    await world.clock.pass(10_000)
    const replacement = subscribed
    assert.ok(replacement, `seed ${seed}`)
    await world.clock.pass(9_000)
    assert.ok(!replacement.isClosed, `seed ${seed}`)
    client.close()
  }
})
