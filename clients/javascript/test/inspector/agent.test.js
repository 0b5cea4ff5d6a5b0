import assert from "node:assert/strict"
import { test } from "node:test"

const pages = "../../../../inspector/pages/inspector"
const { activityOf } = await import(`${pages}/activity.js`)
const { summarizeAgents } = await import(`${pages}/agent-tree.js`)
const { captionOf, fold } = await import(`${pages}/folding.js`)
const { explain, glance } = await import(`${pages}/sentence.js`)
const { buildTree } = await import(`${pages}/tree.js`)
const { busyPeriodsOf } = await import(`${pages}/work-periods.js`)

const begin = Date.parse("2026-03-01T12:00:00Z")
const time = seconds => new Date(begin + 1_000 * seconds).toISOString()
const waiting = { status: "waiting", startedAt: time(0), since: time(1),
  waitingFor: 'a message in "chat-signals"', activity: { type: "message", queues: ["chat-signals"] } }

/** A history in which each `[path, kind, value, more]` takes one second. */
const history = (...lines) => lines.map(([path, kind, value, more], index) =>
  ({ path, kind, value, status: "completed", startedAt: time(index), at: time(index + 1), ...more }))
const message = (...names) => ({ parts: names.map(name => ({ type: "toolCall", name, arguments: "{}" })) })
const success = value =>
  ({ cost: { reported: { inputTokens: 1200, outputTokens: 8 } }, result: { success: { value } } })
const join = { branches: ["0", "1"].map(name => ({ name, status: "completed" })) }
const steps = "chat/#0/answer/#0/work/work/steps"
const start = [["chat-start", "turn"], ["chat/#0/wait", "next"], ["chat/#0/begin", "turn", 1],
  [`${steps}/#0/plan`, "turn", { respond: {} }]]

function rows(run, entries) {
  const tree = buildTree(run, entries)
  summarizeAgents(tree)
  return fold(tree, new Map()).map(({ depth, label, operation }) =>
    `${"  ".repeat(depth)}${label} (${captionOf(operation)})${operation.status === "failed" ? " failed" : ""}`)
}

test("a chat shows model calls with tokens, and tools by name", () => {
  const entries = history(...start,
    [`${steps}/#0/model`, "step",
      { ...success({ response: { message: message("look", "note") } }), model: "m" }],
    [`${steps}/#0/calls/1/tool`, "turn", { content: "no", isError: true }],
    [`${steps}/#0/calls/0/tool`, "step", { content: "ok" }], [`${steps}/#0/calls`, "join", null, join],
    [`${steps}/#1/plan`, "turn", { respond: {} }],
    [`${steps}/#1/model`, "step", success({ response: { message: message("pay") } })],
    ["chat/#0/answer/#0/approval/#0/read", "turn", "awaitingApproval"])
  assert.deepEqual(rows(waiting, entries).slice(1), [
    "  answer 1 (iteration #0)", "    model call (m · 1,200 in, 8 out tokens)", "    tools (parallel)",
    "      look (tool)", "      note (tool) failed",
    "    model call (1,200 in, 8 out tokens)", "    pay (tool)", "      approval ()",
  ])
  assert.match(explain({ run: waiting }, entries, begin).text, /approval/)
})

test("generate shows no bookkeeping, and other operations stay as they are", () => {
  const admitted = { admitted: { attempt: 1 } }
  const entries = history(["count", "turn"], ["reply-budget", "turn"], ["reply/#0/count", "turn", admitted],
    ["reply/#0/model", "step", success({ message: message("look", "note") })], ["reply", "loop"],
    ["reply-calls-0/0/tool", "step"], ["reply-calls-0/1/tool", "step"], ["reply-calls-0", "join", null, join],
    ["reply-1/#0/count", "turn", admitted], ["reply-1/#0/model", "step", success({ message: message() })],
    ["reply-1", "loop"], ["reply-usage", "turn"], ["other-budget", "turn"])
  assert.deepEqual(rows({ status: "completed", startedAt: time(0) }, entries), [
    "count (turn)", "model call (reply · 1,200 in, 8 out tokens)", "tools (parallel)",
    "  look (tool)", "  note (tool)", "model call (reply-1 · 1,200 in, 8 out tokens)", "other-budget (turn)",
  ])
})

test("a chat that waits for a retry says why, and asks for no approval", () => {
  const reason = { code: "rateLimited", message: "daily limit" }
  const entries = history(...start, [`${steps}/#0/model`, "step", { result: { failure: { reason } } }],
    [`${steps}/#0/backoff`, "sleep", null, { status: "sleeping", until: time(3_600) }])
  const { text, end, detail } = explain({ run: waiting }, entries, begin)
  assert.match(text, /The next attempt starts at/)
  assert.equal(detail, "rateLimited: daily limit")
  const activities = [{ type: "timer", path: `${steps}/#0/backoff` }]
  assert.match(glance({ ...waiting, activities, open: [] }), /retry/)
  assert.doesNotMatch(text + end + explain({ run: waiting }, [], begin).text, /approv/i)
})

test("nested steps and iterations that the history has dropped are not idle", () => {
  const entries = history(["load", "turn"],
    ["jobs/#5/work", "step", null, { startedAt: time(50), at: time(60) }],
    ["jobs", "loop", null, { at: time(60) }])
  const periods = busyPeriodsOf(buildTree({ status: "completed", startedAt: time(0) }, entries))
  assert.deepEqual(periods.map(({ start, end }) => [start - begin, end - begin]),
    [[50e3, 60e3], [1e3, 50e3]])
})

test("an actor's activity is in order of time, without the agent library's schedules", () => {
  const marks = activityOf({
    commands: [{ at: time(4), command: "pause", by: "Ada", outcome: "" }],
    decisions: [{ at: time(3), command: "approve tool pay", by: "" }],
    firings: ["sweep", "chat-sub-agent"].map(action =>
      ({ startedAt: time(2), schedule: "nightly", action, status: "completed" })),
    entries: [{ path: "a/charge",
      failures: [{ type: "ProcessDied", endedAt: time(1) }, { type: "Declined" }] }],
  }, begin)
  assert.deepEqual(marks.map(({ label }) => label.replace(/ at .*/, "")), [
    "Crash, restart or failover during “charge”, noticed", "Schedule “nightly”: sweep completed",
    "Decision “approve tool pay”", "Paused by Ada",
  ])
})
