import assert from "node:assert/strict"
import { test } from "node:test"

const pages = "../../../../inspector/pages/inspector"
const { buildTree } = await import(`${pages}/tree.js`)
const { captionOf, fold } = await import(`${pages}/folding.js`)
const { layout } = await import(`${pages}/graph-layout.js`)
const { anchorOf, partToDraw } = await import(`${pages}/graph-visibility.js`)
const { resultOf } = await import(`${pages}/operation-result.js`)
const { makeScale } = await import(`${pages}/timescale.js`)

const begin = Date.parse("2026-03-01T12:00:00Z")
const time = ms => new Date(begin + ms).toISOString()
const run = (status = "running", more = {}) => ({ status, since: time(9_000), startedAt: time(0), ...more })

/** A history of `path status`, in which each operation takes 10 ms after the one before. */
const history = (...lines) => lines.map((line, place) => {
  const [path, status = "completed", kind = "step", more] = line.split(" ")
  return { sequence: place + 1, path, kind, status, at: time(place * 10 + 10), startedAt: time(place * 10),
    ...(more ? JSON.parse(more) : {}) }
})
const rows = (run, entries, ...more) => fold(buildTree(run, entries), ...more.length ? more : [new Map()])
  .map(({ depth, label }) => "  ".repeat(depth) + label)

/** The end of a join with two branches. */
const join = `all completed join ${JSON.stringify({ branches: ["a", "b"].map(name =>
  ({ name, status: "completed" })) })}`

/** A loop whose history keeps some iterations. */
const loop = (first, last, outcome = () => "completed") => [
  ...Array.from({ length: last - first + 1 }, (_, place) =>
    history(`jobs/#${first + place}/work ${outcome(first + place)}`)[0]),
  ...history(`jobs running loop {"iteration":${last + 1}}`),
].map((entry, place) => ({ ...entry, sequence: place + 1 }))

test("rows stand in the order of the code", () => {
  assert.deepEqual(rows(run("completed"), history("load", "all/b/second", "all/a/first",
    join, "end")),
  ["load", "all", "  a", "    first", "  b", "    second", "end"])
})

test("iterations without news are one row", () => {
  const entries = loop(9_980, 9_998, number => number === 9_998 ? "failed" : "completed")
  assert.deepEqual(rows(run("failed"), entries),
    ["jobs", "  iterations #9980 to #9997, 9,980 earlier not shown", "  iteration #9998", "    work"])
})

test("an iteration in the middle that has failed parts the others", () => {
  assert.deepEqual(rows(run("completed"), loop(0, 9, number => number === 4 ? "failed" : "completed")),
    ["jobs", "  iterations #0 to #3", "  iteration #4", "    work", "  iterations #5 to #9"])
})

test("failed, skipped and forgotten iterations have no green tick", () => {
  const entries = [...loop(20, 29), ...history("jobs/#24/(handler) failed attempt",
    "jobs/#25/(handler)/send cancelled", "jobs/#25/(skipped) failed attempt")]
  const tree = buildTree(run(), entries)
  const statuses = fold(tree, new Map()).filter(({ depth }) => depth === 1)
    .map(({ operation, groupStatus }) => operation?.status ?? groupStatus)
  assert.deepEqual(statuses, ["", "failed", "failed", "completed"])
  assert.equal(tree.byPath.get("jobs/#25/(handler)").status, "failed")
})

test("what somebody looks at is not folded when it ends", () => {
  assert.deepEqual(rows(run(), loop(0, 9), new Map(), "jobs/#8/work").slice(0, 4),
    ["jobs", "  iterations #0 to #7", "  iteration #8", "    work"])
})

test("the row of a fold stays the same when a loop goes on and its history is cut", () => {
  const keys = entries => fold(buildTree(run(), entries), new Map()).map(({ key }) => key)
  assert.deepEqual(keys(loop(0, 19)).slice(0, 2), keys(loop(5, 24)).slice(0, 2))
})

test("what goes on and is in no history has a row", () => {
  const [load] = history("load")
  const cases = [
    [run("waiting", { waitingFor: 'a message in "bids"' }), [load],
      ["load", 'Waits for a message in "bids"']],
    [run("running", { activity: { type: "step", path: "pay/card", attempt: 2 } }), [load],
      ["load", "pay", "  card"]],
    [run("waiting", { waitingFor: 'a message in "jobs"' }), loop(0, 0), ["jobs", "  iteration #0", "    work",
      "  iteration #1", '    Waits for a message in "jobs"']],
    [run("sleeping"), history("nap sleeping sleep"), ["nap"]],
    [run("completed", { waitingFor: 'a message in "bids"' }), [load], ["load"]],
  ]
  for (const [run, entries, expected] of cases) assert.deepEqual(rows(run, entries), expected)
})

test("only steps tell when they began; what is between them takes the time between them", () => {
  const [first, wait, last] = history("a", "b completed next", "c")
  const { children } = buildTree(run("completed"), [
    first, { ...wait, startedAt: undefined, at: time(500) },
      { ...last, startedAt: time(510), at: time(520) }])
  const times = children.map(({ start, end }) => [start - begin, end - begin])
  assert.deepEqual(times, [[0, 10], [10, 500], [510, 520]])
})

test("a step that was undone has that below it", () => {
  assert.deepEqual(rows(run("failed"), history("reserve", "reserve/#0 completed rollback", "pay failed")),
    ["reserve", "  rollback", "pay"])
})

test("how a step is undone does not go on before the run fails", () => {
  const entries = [...history("pay"), ...history("pay/rollback due rollback")]
  const [undo] = buildTree(run(), entries).children[0].children
  assert.deepEqual([undo.status, undo.isLive, undo.start], ["ready", false, undefined])
})

/** @param {string} path @param {string} [state] @returns {string[]} a step with an unstarted rollback */
const reversible = (path, state) =>
  [path, `${path}/#0 due rollback ${JSON.stringify({ rollbackState: state })}`]

test("only the node decides the rollback state of an operation", () => {
  const entries = history(...reversible("a", "notRolledBack"), ...reversible("b"),
    ...reversible("c", "later"), ...reversible("d", "notApplicable"))
  for (const status of ["running", "completed", "cancelled"]) {
    assert.deepEqual(buildTree(run(status), entries).children.map(({ rollbackState }) => rollbackState),
      ["notRolledBack", "unknown", "unknown", undefined])
  }
})

test("a group counts the rollback states of its members, and never contains an owed rollback", () => {
  const lines = Array.from({ length: 40 },
    (_, index) => reversible(`s${index}`, index === 9 ? "owed" : "kept"))
  const { boxes } = layout(buildTree(run(), history(...lines.flat())))
  assert.deepEqual(boxes.flatMap(({ group }) => group?.rollbacks ?? []), [{ kept: 6 }, { kept: 25 }])
  assert.ok(boxes.some(({ key }) => key === "s9"))
})

test("a large join in progress has a count, and folds the branches whose status is not reported", () => {
  const entries = history(...Array.from({ length: 90 }, (_, index) => `all/${index}/work`))
  const open = [{ path: "all", kind: "join", status: "running", branchCount: 100, completedCount: 88 }]
  assert.equal(captionOf(buildTree(run("waiting", { open }), entries).children[0]), "join, 88 of 100 done")
  assert.deepEqual(rows(run("waiting", { open }), entries), ["all", "  90 branches"])
})

test("the other items of a large join have completed if all incomplete ones are known", () => {
  const entries = history("all/0/work", "all/1/work", "all/2/work", "all/3/work retrying")
  const statuses = (counts, more = {}) => {
    const open = [{ path: "all", kind: "join", status: "running", branchCount: 100, ...counts }]
    const [all] = buildTree(run("retrying", { open, ...more }), entries).children
    return all.children.map(({ status }) => status).join()
  }
  assert.equal(statuses({ completedCount: 3, incompleteCount: 1 }), "completed,completed,completed,running")
  assert.equal(statuses({ completedCount: 2, incompleteCount: 2 }), ",,,running")
  assert.equal(statuses({ completedCount: 2, incompleteCount: 1 }), ",,,running")
  assert.equal(statuses({ completedCount: 2, incompleteCount: 2 }, { failedBranches: [{ path: "all/1" }] }),
    "completed,failed,completed,running")
})

test("a group does not claim the iterations that are missing from its range", () => {
  assert.deepEqual(rows(run(), [...history("jobs/#0/work"), ...loop(20, 29)]),
    ["jobs", "  11 of iterations #0 to #29"])
})

test("work with a deadline shows its outcome in words", () => {
  const outcome = (winner, value) => {
    const branches = ["work", "timer"].map(name =>
      name === winner ? { name, status: "completed", value } : { name, status: "cancelled" })
    const race = { path: "booking", kind: "race", status: "completed", at: time(10), branches }
    const { byPath } = buildTree(run("completed"), [race])
    const [scope, branch] = [byPath.get("booking"), byPath.get(`booking/${winner}`)]
    return [captionOf(scope), scope.status, resultOf(branch)?.text]
  }
  assert.deepEqual(outcome("timer", { stopped: { _0: null } }), ["deadline passed", "timedOut", undefined])
  assert.deepEqual(outcome("work", { finished: { _0: 7 } }), ["finished", "completed", "7"])
  assert.deepEqual(outcome("work", { failed: { _0: { type: "Declined", message: "no funds" } } }),
    ["work failed", "failed", "no funds"])
  assert.deepEqual(outcome("work", 7), ["race, won by work", "completed", "7"])
})

test("the rollback of a child says why some of its work remains", () => {
  const value = { rollbackState: "notRolledBack", detail: "the child keeps its work" }
  const entries = history("pay completed call", "pay/#0 completed rollback", "pay/#0/#0 completed call")
  entries[2].value = value
  assert.equal(resultOf(buildTree(run("cancelled"), entries).byPath.get("pay/#0")).text, value.detail)
})

test("the pruned rollbacks of a loop appear before it, and a mark has no row", () => {
  const mark = { path: "jobs/#29/(no result)", kind: "attempt", failure: { type: "(no result)" } }
  const entries = [...loop(20, 29), ...history("jobs/(pruned)/#0 failed rollback"), mark]
  assert.deepEqual(rows(run("failed"), entries),
    ["earlier iterations of jobs", "  rollback", "jobs",
      "  iterations #20 to #29, 20 earlier not shown"])
})

test("the end of a message is not called a reply", () => {
  assert.deepEqual(rows(run(), history("take completed next", 'take/#0 completed completion {"message":7}')),
    ["take", "  message 7 left the run"])
})

test("a long wait is folded, is drawn wider than any step, and time never goes back", () => {
  const day = 86_400_000
  const work = [[0, 100], [3 * day, 3 * day + 100], [3 * day + 150, 3 * day + 200]]
  const scale = makeScale(work.map(([start, end]) => ({ start, end })), 0)
  assert.deepEqual(scale.folds.map(({ label }) => label), ["3 d"])
  assert.ok(scale.at(100) > 0.1 && scale.at(3 * day) - scale.at(100) > scale.at(100))
  const places = [0, 50, 100, day, 3 * day, 3 * day + 100, 3 * day + 150, 3 * day + 200].map(scale.at)
  assert.deepEqual(places, [...places].sort((a, b) => a - b))
  assert.equal(scale.at(0), 0)
  assert.ok(Math.abs(scale.at(3 * day + 200) - 1) < 1e-9)
})

test("a folded group of iterations includes the time of those that the history has dropped", () => {
  const entries = loop(50, 59)
    .map((entry, place) =>
      ({ ...entry, startedAt: time(5_000 + place * 100), at: time(5_100 + place * 100) }))
  const { period } = fold(buildTree(run(), entries), new Map()).find(row => row.group)
  assert.deepEqual([period.start - begin, period.end - begin], [0, 6_000])
})

test("a name with a slash is one operation", () => {
  const [entry] = history("GET_/users")
  assert.deepEqual(rows(run(), [{ ...entry, segments: [entry.path] }]), ["GET_/users"])
})

test("a wait is not put into a branch when the node does not report open forks", () => {
  const waiting = run("waiting", { waitingFor: 'a message in "bids"' })
  assert.deepEqual(rows(waiting, history("race/expire/timeout sleeping sleep")),
    ["race", "  expire", "    timeout", 'A branch waits for a message in "bids"'])
})

test("boxes of a graph lie in their scopes and beside each other", () => {
  const { boxes, width, height, edges } = layout(buildTree(run("completed"),
    history("load", "all/a/x", "all/b/y", "all/b/z",
    join, "end")))
  const at = label => boxes.find(box => box.label === label)
  const isIn = (inner, outer) => inner.x >= outer.x && inner.y >= outer.y
    && inner.x + inner.width <= outer.x + outer.width && inner.y + inner.height <= outer.y + outer.height
  assert.ok(boxes.every(box => isIn(box, { x: 0, y: 0, width, height })))
  const scopes = [["x", "a"], ["y", "b"], ["z", "b"], ["a", "all"], ["b", "all"]]
  for (const [inner, outer] of scopes) assert.ok(isIn(at(inner), at(outer)), `${inner} in ${outer}`)
  assert.ok(at("a").x + at("a").width < at("b").x)
  assert.ok(at("load").y < at("all").y && at("all").y + at("all").height < at("end").y)
  assert.ok(edges.length >= 7)
})

test("50,000 operations make a graph of bounded size", () => {
  const entries = history(...Array.from({ length: 50_000 }, (_, place) => `step-${place}`))
  assert.ok(layout(buildTree(run(), entries)).boxes.length < 50)
})

/** @param {number} count @returns {object} the layout of so many branches, each with a sleeping operation */
function wideGraph(count) {
  const lines = Array.from({ length: count }, (_, index) => `fan/b${index}/nap sleeping sleep`)
  const branches = Array.from({ length: count }, (_, index) => ({ name: `b${index}`, status: "running" }))
  const entries = history(...lines, `fan failed join ${JSON.stringify({ branches })}`)
  return layout(buildTree(run(), entries), 400)
}

/** @param {object} graph @param {string} path @returns {object} an area that starts at the operation */
function areaAt(graph, path) {
  const { y } = graph.boxes.find(box => box.operation?.path === path)
  return { x: 0, y, width: 400, height: 600 }
}

/** @param {object} graph @param {object} area @param {string[]} [pinned] @returns {string[]} */
function drawnPaths(graph, area, pinned = []) {
  const { boxIndices } = partToDraw(graph, area, pinned)
  return boxIndices.map(index => graph.boxes[index].operation?.path)
}

test("a small graph is drawn completely", () => {
  const graph = wideGraph(100)
  const paths = drawnPaths(graph, areaAt(graph, "fan"))
  assert.equal(paths.length, graph.boxes.length)
})

test("a large graph is drawn only near the visible area", () => {
  const graph = wideGraph(3_000)
  const area = areaAt(graph, "fan/b2500/nap")
  const paths = drawnPaths(graph, area)
  assert.ok(paths.length < 40)
  for (const path of ["fan", "fan/b2498", "fan/b2500/nap", "fan/b2507"]) assert.ok(paths.includes(path), path)
  assert.deepEqual(drawnPaths(graph, { ...area, x: 2_000 }), [])
})

test("an edge of a large graph is drawn if it crosses the visible area", () => {
  const crossing = { from: [300, 0], to: [100, 9_000] }
  const distant = { from: [100, 0], to: [100, 24] }
  const graph = { ...wideGraph(300), edges: [crossing, distant] }
  const { edges } = partToDraw(graph, { x: 0, y: 5_000, width: 400, height: 600 }, [])
  assert.deepEqual(edges, [crossing])
})

test("a pinned operation and its neighbors are drawn outside the visible area", () => {
  const graph = wideGraph(300)
  const paths = drawnPaths(graph, areaAt(graph, "fan"), ["fan/b200", "unknown"])
  assert.deepEqual(paths.slice(-3), ["fan/b199/nap", "fan/b200", "fan/b200/nap"])
})

test("the anchor of a graph is a visible operation, preferably the selected one", () => {
  const graph = wideGraph(300)
  const area = areaAt(graph, "fan/b200")
  assert.equal(anchorOf(graph, area, ["fan/b7", "fan/b201"]), "fan/b201")
  assert.match(anchorOf(graph, area, ["fan"]), /^fan\/b20[23]/)
})

test("an irreversible step in doubt is the operation for which its run waits", () => {
  const entries = history(`pay inDoubt step ${JSON.stringify({ irreversible: true })}`)
  const { children } = buildTree(run("waiting"), entries)
  assert.deepEqual(children.map(step => [captionOf(step), step.status]), [["irreversible step", "inDoubt"]])
})
