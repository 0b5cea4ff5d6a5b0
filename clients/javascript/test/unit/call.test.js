import assert from "node:assert/strict"
import { test } from "node:test"
import { TestWorld } from "../support/world.js"

/**
 * Returns the result of a call to which the node replies with the given members.
 * @param {string} action
 * @param {object} members
 * @returns {Promise<unknown>}
 */
function resultOf(action, members) {
  const world = new TestWorld()
  const result = world.client().actor("order", "a").call(action)
  world.last.welcome()
  world.last.say({ type: "reply", id: world.last.take("call").id, ...members })
  return result
}

test("a call returns the document of a built-in read", async () => {
  const document = { queues: [] }
  assert.deepEqual(await resultOf("apus:queues", { document }), document)
})

test("a call returns an action's output unchanged", async () => {
  for (const output of [undefined, null, false, 0, "", { document: 1 }]) {
    assert.deepEqual(await resultOf("total", { output }), output)
  }
})
