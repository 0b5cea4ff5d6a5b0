import assert from "node:assert/strict"
import { test } from "node:test"
import { branchActivities, mainActivity, rewindTarget, unreversedWork }
  from "../../../../inspector/pages/inspector/run-fields.js"
import { explain, glance } from "../../../../inspector/pages/inspector/sentence.js"
import { isSkipped } from "../../src/search.js"

test("decisions use the fields, whatever the text is", () => {
  const run = { status: "waiting", since: new Date(0).toISOString(), waitingFor: "other words",
    activity: { type: "message", queues: ['a"b'] } }
  assert.deepEqual(explain({ run }, [], 1).offers, ['send:a"b', "cancel"])
  const agent = { ...run, activity: { type: "message", queues: ["chat-signals"] },
    activities: [{ type: "timer", path: "answer/backoff" }] }
  assert.equal(glance(agent), "waiting to retry a model call")
  assert.equal(rewindTarget({ command: "rewind", outcome: "other words", rewoundTo: "a" }), "a")
  assert.equal(isSkipped({ changed: false, detail: "other words", skipped: true }), true)
})

test("the text of an older node gives the same fields", () => {
  const waits =
    ['a message in "a" or "b" at "x/y"', 'a slot of limit "l" for step "s"', 'step "s", attempt 2']
  assert.deepEqual(branchActivities({ waits }), [{ type: "message", queues: ["a", "b"], path: "x/y" },
    { type: "limit" }, { type: "step", path: "s", attempt: 2 }])
  assert.equal(rewindTarget({ command: "rewind", outcome: 'the run was rewound to "a"; repeats "b"' }), "a")
  assert.equal(isSkipped({ changed: false, detail: "skipped: the actor is kept" }), true)
  assert.equal(isSkipped({ changed: false, detail: "the actor is not parked" }), false)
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

test("a user's text is not mistaken for a field", () => {
  assert.equal(rewindTarget({ command: "pause", outcome: 'paused: must be rewound to "a"' }), undefined)
  assert.equal(mainActivity({ waitingFor: 'step "raise limit "x"", attempt 1' }).type, "step")
})
