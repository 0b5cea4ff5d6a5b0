// Replaces the internal operations of agents in a run's tree with their model calls and tool calls.

import { isOpen } from "./statuses.js"
import { count } from "./words.js"

/** @typedef {import("./tree.js").Operation} Operation */
/** @typedef {{ name: string, arguments: string }} ToolCall */
/**
 * The state of a walk through the operations of an agent, in the order of the code.
 * @typedef {object} Walk
 * @property {Map<string, Operation>} byPath
 * @property {ToolCall[]} calls the tool calls of the latest response
 * @property {string} [name] the name of the enclosing `generate` or `callModel`
 */

/** The operations that belong to one tool call. */
const callParts = ["approval", "tool", "tool-or-stop", "call", "tool-changed", "result-stored"]
/** The operations of a chat that do nothing that a reader of its timeline needs to see. */
const bookkeeping = ["wait", "begin", "plan", "count", "read", "submit", "end", "stop"]

/**
 * Rewrites a tree in place. Every row keeps the path of an operation, so details and rewinds still work.
 * @param {import("./tree.js").Tree} tree
 * @returns {boolean} whether the run contains an agent
 */
export function summarizeAgents(tree) {
  const hasAgent = [...tree.byPath.values()].some(item => item.name === "chat-start" || isModelLoop(item))
  if (hasAgent) rewrite(tree, tree.byPath)
  return hasAgent
}

/** @param {Operation} scope @param {string} name @returns {Operation | undefined} */
const childNamed = (scope, name) => scope.children.find(child => child.name === name)

/** @param {Operation} operation @returns {boolean} whether it is the retry loop of one model call */
function isModelLoop({ kind, children }) {
  const admission = kind === "loop" && children[0] && childNamed(children[0], "count")?.entry?.value
  return Boolean(admission?.admitted ?? admission?.denied)
}

/** @param {Operation} scope @param {Operation[]} children @returns {Operation} */
const withChildren = (scope, children) =>
  Object.assign(scope, { children, size: children.reduce((sum, child) => sum + child.size, 1) })

/**
 * Rewrites the agents within a scope of user code.
 * @param {Operation} scope
 * @param {Map<string, Operation>} byPath
 * @returns {Operation}
 */
function rewrite(scope, byPath) {
  /** @type {Walk} */
  const walk = { byPath, calls: [] }
  const loops = new Set(scope.children.filter(isModelLoop).map(({ name }) => name))
  const isChat = Boolean(childNamed(scope, "chat-start"))
  return withChildren(scope, scope.children.flatMap(child => {
    const [, name = "", suffix = ""] = child.name.match(/^(.*)-(budget|usage|calls-\d+)$/s) ?? []
    if (loops.has(name)) return suffix.startsWith("calls") ? parallelCalls(child, walk) : []
    if (loops.has(child.name)) return rowsOf(child, Object.assign(walk, { name: child.name }))
    if (isChat && child.name === "chat-start") return []
    if (!isChat || child.name !== "chat") return [rewrite(child, byPath)]
    const answers = child.children.map(iteration => answerRow(iteration, byPath))
    for (const answer of answers.filter(({ size }) => size > 1).slice(-3)) answer.isPinned = true
    return [withChildren(child, answers)]
  }))
}

/** One iteration of a chat. @param {Operation} iteration @param {Map<string, Operation>} byPath */
function answerRow(iteration, byPath) {
  const begin = childNamed(iteration, "begin") ?? childNamed(iteration, "submit")
  const number = begin?.name === "begin" ? begin.entry?.value : undefined
  iteration.caption = `iteration ${iteration.name}`
  iteration.label = !begin ? "waiting for a prompt" : begin.name === "submit" ? "answer"
    : number ? `answer ${count(number)}` : "no prompt to answer"
  if (!begin && isOpen(iteration.status)) iteration.status = "waiting"
  // The wait for the prompt is not part of the answer.
  iteration.start = begin?.start ?? iteration.start
  const rows = rowsOf(iteration, { byPath, calls: [] })
  // The iteration completes even if its answer does not.
  const isOver = iteration.status === "completed"
  if (isOver && childNamed(iteration, "end")) {
    Object.assign(iteration, { status: "cancelled", note: "ended early" })
  } else if (isOver && rows.findLast(({ name }) => name === "model")?.status === "failed") {
    iteration.status = "failed"
  }
  return withChildren(iteration, rows)
}

/** The rows that replace the contents of an internal scope. @param {Operation} scope @param {Walk} walk */
function rowsOf(scope, walk) {
  const parts = scope.children.filter(({ name }) => callParts.includes(name))
  const plan = childNamed(scope, "plan")?.entry?.value
  if (plan?.resume) walk.calls = plan.resume.calls.map((/** @type {any} */ { call }) => call)
  /** @type {Operation[]} */
  const rows = scope.children.flatMap(child => {
    if (child === parts[0]) return [toolRow(parts, walk.calls[0], walk)]
    if (parts.includes(child) || child.kind === "wait") return []
    if (child.name === "model") return [modelRow(child, Boolean(plan?.summarize), walk)]
    if (child.name === "backoff") return [Object.assign(child, { label: "wait before retry" })]
    if (child.name === "calls") return parallelCalls(child, walk)
    if (bookkeeping.includes(child.name) && child.failures === 0) return []
    const isScope = child.children.length > 0 || ["branch", "iteration"].includes(child.kind)
    return isScope ? rowsOf(child, walk) : [child]
  })
  const isTrimmed = scope.kind === "loop" && scope.children.length > 0 && scope.children[0].name !== "#0"
  if (!isTrimmed) return rows
  const gap = { label: "earlier steps", caption: "no longer in the history", end: scope.children[0].start }
  return [withChildren({ ...scope, ...gap, kind: "scope", status: "", isLive: false }, []), ...rows]
}

/** @param {Operation} step @param {boolean} isSummary @param {Walk} walk @returns {Operation} */
function modelRow(step, isSummary, walk) {
  const { model, cost, result } = step.entry?.value ?? {}
  const value = result?.success?.value
  /** @type {any[]} */
  const parts = (value?.response ?? value)?.message?.parts ?? []
  const [usage, failure] = [cost?.reported, result?.failure?.reason]
  if (value) walk.calls = parts.filter(({ type }) => type === "toolCall")
  const outcome = walk.calls.length > 0 && value ? `calls ${walk.calls.map(({ name }) => name).join(", ")}`
    : parts.filter(({ type }) => type === "text").map(({ text }) => text).join("")
  const tokens = usage?.inputTokens > 0
    && `${count(usage.inputTokens)} in, ${count(usage.outputTokens)} out`
  return Object.assign(step, {
    label: isSummary ? "summary" : "model call", status: failure ? "failed" : step.status,
    caption: [walk.name, model, tokens && `${tokens} tokens`].filter(Boolean).join(" · "),
    note: failure ? `${failure.code}: ${failure.message}` : outcome,
  })
}

/** @param {Operation} join @param {Walk} walk @returns {Operation[]} */
function parallelCalls(join, walk) {
  const rows = join.children.filter(({ children }) => children.length > 0)
    .map(branch => toolRow(branch.children, walk.calls[Number(branch.name)], walk))
  if (rows.length < 2) return rows
  return [Object.assign(withChildren(join, rows), { label: "tools", caption: "parallel" })]
}

/** @param {Operation[]} operations @returns {Operation | undefined} the operation that runs a tool */
const findTool = operations => operations.find(({ name }) => name === "tool")
  ?? operations.map(({ children }) => findTool(children)).find(Boolean)

/**
 * One tool call, with its approval and the operations of a workflow tool as children.
 * @param {Operation[]} parts
 * @param {ToolCall | undefined} call
 * @param {Walk} walk
 * @returns {Operation}
 */
function toolRow(parts, call, { byPath }) {
  const [first, last, tool] = [parts[0], parts[parts.length - 1], findTool(parts)]
  const output = tool?.entry?.value ?? tool?.children[0]?.entry?.value
  const facts =
    { label: call?.name ?? "tool call", caption: "tool", note: output?.content ?? call?.arguments }
  if (parts.length === 1 && first === tool && tool.children.length === 0) {
    return Object.assign(tool, facts, output?.isError && { status: "failed" })
  }
  const approval = parts.find(({ name }) => name === "approval")
  const isRefused = approval?.entry?.value === false
  const body = tool?.children.length ? tool.children.flatMap(branch => rewrite(branch, byPath).children)
    : tool ? [tool] : []
  if (approval) {
    const note = isOpen(approval.status) ? "waiting" : isRefused ? "denied or stopped"
      : approval.entry?.value ? "approved" : ""
    Object.assign(withChildren(approval, []), { kind: "scope", caption: "", note },
      note === "waiting" && { status: "waiting" })
  }
  const failures = parts.reduce((sum, part) => sum + part.failures, 0)
  const row = withChildren({
    ...last, ...facts, name: facts.label, path: `${first.path}/\0call`, kind: "scope", entry: undefined,
    start: first.start, failures, isLive: parts.some(({ isLive }) => isLive),
    status: isRefused ? "cancelled" : output?.isError || tool?.status === "failed" ? "failed" : last.status,
  }, approval ? [approval, ...body] : body)
  byPath.set(row.path, row)
  return row
}
