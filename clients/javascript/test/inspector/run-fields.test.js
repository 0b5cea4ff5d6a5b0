import assert from "node:assert/strict"
import { test } from "node:test"
import { unreversedWork } from "../../../../inspector/pages/inspector/run-fields.js"
import { explain, glance } from "../../../../inspector/pages/inspector/sentence.js"

test("decisions use the fields, whatever the text is", () => {
  const run = { status: "waiting", since: new Date(0).toISOString(), waitingFor: "other words",
    activity: { type: "message", queues: ['a"b'] } }
  assert.deepEqual(explain({ run }, [], 1).offers, ['send:a"b', "cancel"])
  const agent = { ...run, activity: { type: "message", queues: ["chat-signals"] },
    activities: [{ type: "timer", path: "answer/backoff" }] }
  assert.equal(glance(agent), "waiting to retry a model call")
})

test("a command's record names the work that it has discarded without a rollback", () => {
  const operations = 'these operations are not rolled back: "a; b", "c" and 2 more'
  const children =
    'these child runs are not rolled back with this run, so the work of a completed child stays: "d"'
  const outcome = `the run was restarted; these external effects will be repeated: "e"; ${operations}`
  assert.deepEqual(unreversedWork({ command: "restart", outcome }), [operations])
  assert.deepEqual(unreversedWork({ command: "rewind", outcome: `${outcome}; ${children}; reason: x` }),
    [operations, children])
  assert.deepEqual(unreversedWork({ command: "cancel", outcome }), [])
  assert.deepEqual(unreversedWork({ command: "restart", outcome: `restarted; reason: x; ${operations}` }), [])
})
