// Renders the runs of the random workflow generator at every point where they are idle, and compares the rows
// and boxes with each run's history and with the program that produced it.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { mkdtemp, readFile, readdir, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { before, test } from "node:test"
import { promisify } from "node:util"
import { programs } from "../support/nodes.js"

const pages = "../../../../inspector/pages/inspector"
const { buildTree, isMark } = await import(`${pages}/tree.js`)
const { durationOf, segmentsOf } = await import(`${pages}/tree-times.js`)
const { fold } = await import(`${pages}/folding.js`)
const { layout } = await import(`${pages}/graph-layout.js`)
const { groupOf, hasEnded, isOpen } = await import(`${pages}/statuses.js`)

/** Each run at each point, with its rows. */
const views = []

async function exportSamples() {
  if (process.env.APUS_INSPECTOR_SAMPLES) return readFile(process.env.APUS_INSPECTOR_SAMPLES, "utf8")
  const binary = (await readdir(programs)).find(name => name.endsWith("PackageTests.xctest"))
  assert.ok(binary, `${programs} has no test binary; run make build`)
  const folder = await mkdtemp(join(tmpdir(), "apus-samples-"))
  try {
    const file = join(folder, "samples.ndjson")
    await promisify(execFile)(join(programs, binary),
      ["--testing-library", "swift-testing", "--filter", "InspectorSampleTests"],
      { env: { ...process.env, APUS_INSPECTOR_SAMPLES: file } })
    return await readFile(file, "utf8")
  } finally { await rm(folder, { recursive: true }) }
}

/** Reads the indented text of a program into its operations, by their paths without iterations. */
function parseProgram(text) {
  const operations = new Map()
  const scopes = []
  for (const line of text.split("\n")) {
    const [, indent, name, details] = line.match(/^( *)(\w+):?(.*)$/)
    while (scopes.length > 0 && scopes.at(-1).indent >= indent.length) scopes.pop()
    const parent = scopes.at(-1)
    const path = parent ? `${parent.path}/${name}` : name
    const operation = { path, indent: indent.length, verb: name.replace(/\d+$/, ""), details, children: [] }
    parent?.children.push(name)
    operations.set(path, operation)
    scopes.push(operation)
  }
  return operations
}

const expandAll = { get: () => true }

before(async () => {
  for (const line of (await exportSamples()).split("\n")) {
    const { seed, program, samples } = JSON.parse(line)
    const source = parseProgram(program)
    samples.forEach(({ now, actor: { run }, history }, index) => {
      const tree = buildTree(run, history.entries)
      const entries = history.entries.filter(entry => !isMark(entry))
      const rows = fold(tree, expandAll)
      const operations = rows.flatMap(row => row.operation ?? [])
      const sourceOf = ({ path }) => source.get(path.replaceAll(/\/#\d+/g, ""))
      views.push({ name: `seed ${seed}, sample ${index}`, index, now, run, entries, tree, rows, operations,
        sourceOf })
    })
  }
})

/** Checks every view, and requires that `check` has counted enough cases to mean something. */
function checkAll(name, casesMin, check) {
  test(name, () => {
    let cases = 0
    for (const view of views) {
      try { check(view, () => cases++) } catch (error) { assert.fail(`${view.name}: ${error.message}`) }
    }
    assert.ok(cases >= casesMin, `only ${cases} cases`)
  })
}

const parentOf = (tree, { path }) => tree.byPath.get(path.slice(0, Math.max(0, path.lastIndexOf("/"))))

checkAll("each entry has one row, below the scope that its path names", 5_000, ({ entries, rows }, count) => {
  const scopes = []
  for (const { depth, operation } of rows) {
    scopes.length = depth
    scopes.push(operation?.name)
    if (operation && operation.kind !== "wait") assert.equal(scopes.filter(Boolean).join("/"), operation.path)
  }
  for (const entry of entries) {
    assert.equal(rows.filter(({ operation }) => operation?.entry === entry).length, 1, entry.path)
    count()
  }
})

checkAll("an entry's outcome is its row's status", 5_000, ({ entries, tree }, count) => {
  for (const { path, status } of entries.filter(({ status }) => !isOpen(status) && status !== "due")) {
    assert.equal(tree.byPath.get(path).status, status, path)
    count()
  }
})

checkAll("operations are in the order of the program", 1_000, ({ operations, sourceOf }, count) => {
  for (const scope of operations.filter(({ kind }) => kind !== "loop" && kind !== "fork")) {
    const order = sourceOf(scope)?.children ?? []
    const places = scope.children.map(({ name }) => order.indexOf(name)).filter(place => place >= 0)
    assert.deepEqual(places, [...places].sort((a, b) => a - b), scope.path)
    if (places.length > 1) count()
  }
})

checkAll("an open join or race has all of its branches, each with its own wait", 300, (view, count) => {
  // A resumed run is reported as running until its code has been replayed, and its forks are not known.
  if (view.run.status === "running") return
  for (const fork of view.operations.filter(({ status }) => status === "running")) {
    const { verb, children } = view.sourceOf(fork) ?? {}
    if (verb !== "join" && verb !== "race") continue
    assert.equal(fork.kind, verb, fork.path)
    assert.deepEqual(fork.children.map(({ name }) => name), children, fork.path)
    // The run is idle, so each unfinished branch waits for something.
    for (const branch of fork.children) {
      assert.equal(branch.children.some(({ isLive }) => isLive), branch.status === "running", branch.path)
    }
    count()
  }
})

checkAll("nothing is in progress in an ended scope", 2_000, ({ operations, tree, run }, count) => {
  for (const operation of operations) {
    const isCompensation = operation.kind === "rollback"
    const parent = parentOf(tree, operation)
    if (!hasEnded(run.status) && (isCompensation || !parent || isOpen(parent.status))) continue
    assert.ok(!isOpen(operation.status), `${operation.path} is ${operation.status}`)
    count()
  }
})

checkAll("a scope is green only if the run has passed it", 300, ({ operations, tree, run }, count) => {
  if (run.status === "cancelled") assert.equal(groupOf(run.status), "cancelled")
  for (const operation of operations.filter(({ kind }) => kind === "iteration")) {
    const loop = parentOf(tree, operation)
    const isPassed = loop.entry?.status === "completed"
      || Number(operation.name.slice(1)) < loop.entry?.iteration
    assert.equal(groupOf(operation.status) === "ended", isPassed, `${operation.path} is ${operation.status}`)
    count()
  }
  for (const race of operations.filter(({ kind, status }) => kind === "race" && status === "completed")) {
    assert.deepEqual(race.children.map(({ status, isWinner }) => [groupOf(status), isWinner]),
      [["ended", true], ["cancelled", false]])
  }
})

checkAll("durations are those of the program, also after a rewind", 3_000, (view, count) => {
  for (const operation of view.operations) {
    const { verb, details } = view.sourceOf(operation) ?? {}
    const time = durationOf(operation, view.now)
    const expected = { sleep: parseInt(details) * 1_000, expire: 5_000, next: 0, turn: 0, call: 0,
      send: 0 }[verb]
    if (expected === undefined || operation.kind === "completion") continue
    const hasOutcome = !isOpen(operation.status) && operation.status !== "cancelled"
    if (hasOutcome) assert.equal(time, expected, operation.path)
    else assert.ok(time <= expected, `${operation.path} shows ${time} ms of ${expected}`)
    count()
  }
})

checkAll("a scope's time contains the times of its operations", 3_000, ({ operations, tree, now }, count) => {
  for (const operation of operations.filter(({ kind }) => kind !== "rollback" && kind !== "completion")) {
    const parent = parentOf(tree, operation) ?? tree
    if (durationOf(operation, now) === undefined || parent.start === undefined) continue
    // Another actor can respond after the scope that called it was cancelled.
    if (operation.kind === "call" && parent.status !== "completed" && !isOpen(parent.status)) continue
    assert.ok(parent.start <= operation.start && (operation.end ?? now) <= (parent.end ?? now),
      operation.path)
    count()
  }
})

checkAll("each attempt of a step or compensation has a segment", 300, ({ operations }, count) => {
  for (const operation of operations.filter(({ entry, status }) => entry?.failures && status !== "cancelled")) {
    const { failures, status } = operation.entry
    assert.equal(segmentsOf(operation).length, failures.length + (status === "completed" ? 1 : 0),
      operation.path)
    count()
  }
})

checkAll("no edge of the graph crosses a box", 1_000, ({ tree, index }, count) => {
  if (index % 3 !== 1) return
  for (const available of [400, 1_400]) {
    const { boxes, edges } = layout(tree, available)
    for (const { from, to } of edges) {
      const [left, right] = [from[0], to[0]].sort((a, b) => a - b)
      const crossed = boxes.find(({ isScope, x, y, width, height }) => !isScope
        && x < right && left < x + width && y < to[1] && from[1] < y + height)
      assert.equal(crossed?.key, undefined)
      count()
    }
  }
})

checkAll("the node reports a known state for each rollback", 100, ({ operations }, count) => {
  for (const { path, rollbackState } of operations.filter(operation => operation.rollbackState)) {
    assert.notEqual(rollbackState, "unknown", path)
    count()
  }
})

checkAll("the graph nests boxes as the tree does, and fits 400 pixels", 5_000, ({ tree, index }, count) => {
  if (index % 3 !== 0) return
  for (const available of [400, 1_400]) {
    const { boxes, width } = layout(tree, available)
    assert.ok(width <= available, `${width} pixels`)
    for (const box of boxes.filter(({ operation }) => operation)) {
      for (const other of boxes.filter(other => other !== box && other.operation)) {
        const overlaps = box.x < other.x + other.width && other.x < box.x + box.width
          && box.y < other.y + other.height && other.y < box.y + box.height
        const contains = (outer, inner) =>
          outer.isScope && inner.operation.path.startsWith(`${outer.operation.path}/`)
        if (overlaps !== Boolean(contains(box, other) || contains(other, box))) {
          assert.fail(box.operation.path)
        }
      }
      count()
    }
  }
})
