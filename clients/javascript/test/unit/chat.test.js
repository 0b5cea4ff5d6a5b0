import assert from "node:assert/strict"
import { test } from "node:test"
import { withActions } from "../../src/react/actions.js"
import { TestWorld, settle } from "../support/world.js"

const prompt = id => ({ id, role: "user", parts: [{ type: "text", text: id }] })
const answer = id => ({ id: `${id}-answer`, role: "assistant", parts: [{ type: "text", text: "ok" }],
  metadata: { status: "completed" } })
const opening = [{ type: "start" }, { type: "start-step" }, { type: "text-start", id: "t" }]
const words = (...deltas) => deltas.map(delta => ({ type: "text-delta", id: "t", delta }))

/** A chat whose node is played by the test. */
async function openChat(page) {
  const world = new TestWorld()
  const chat = world.client().actor("chat", "a").openChat()
  /** Every text that the last answer has shown. */
  const texts = []
  const unsubscribe = chat.subscribe(({ messages }) => {
    const text = messages.findLast(({ role }) => role === "assistant")?.parts.map(part => part.text ?? "")
      .join("")
    if (text && text !== texts.at(-1)) texts.push(text)
  })
  const node = {
    world, chat, texts, unsubscribe, calls: [],
    take(action) {
      node.calls.push(...world.last.hear())
      const index = node.calls.findIndex(frame => (frame.action ?? frame.type) === action)
      assert.ok(index >= 0, `the client has not sent ${action}`)
      return node.calls.splice(index, 1)[0]
    },
    /** Like `take`, for a call that follows the reading of a file. */
    async awaitCall(action) {
      while (!node.calls.some(frame => frame.action === action)) {
        await settle()
        node.calls.push(...world.last.hear())
      }
      return node.take(action)
    },
    async reply(action, output = null) {
      const call = node.take(action)
      world.last.say({ type: "reply", id: call.id, output })
      await settle()
      return call
    },
    page: page => node.reply("uiMessages", JSON.stringify({ pending: [], ...page })),
    async chunks({ id }, ...chunks) {
      for (const chunk of chunks) world.last.say({ type: "value", id, value: JSON.stringify(chunk) })
      await settle()
    },
    async connect(page) {
      (await world.attempt()).welcome()
      node.subscription = await node.reply("subscribe")
      await node.page(page)
    },
  }
  await node.connect(page)
  return node
}

const running = { messages: [prompt("p")], pending: ["p-answer"] }

test("after a lost connection, the replayed answer neither doubles nor shortens the text", async () => {
  const node = await openChat(running)
  assert.equal(node.chat.state.status, "submitted")
  await node.chunks(node.take("uiStream"), ...opening, ...words("a", "b", "c"))
  node.world.last.lose()
  await node.connect(running)
  await node.world.clock.pass(1_000)
  const stream = node.take("uiStream")
  await node.chunks(stream, ...opening, ...words("a", "bc", "d"), { type: "finish" })
  assert.deepEqual(node.texts, ["a", "ab", "abc", "abcd"])
  assert.equal(node.chat.state.status, "ready")
  assert.deepEqual(node.chat.state.messages[1].parts[1], { type: "text", text: "abcd", state: "done" })
})

test("the text of an abandoned attempt is removed, live and in a replay", async () => {
  const node = await openChat(running)
  await node.chunks(node.take("uiStream"), ...opening, ...words("wrong"), { type: "reset-step" }, opening[2],
    ...words("also"))
  node.world.last.lose()
  await node.connect(running)
  await node.world.clock.pass(1_000)
  await node.chunks(node.take("uiStream"), ...opening, ...words("al"), { type: "abort" })
  assert.deepEqual(node.texts, ["wrong", "also", "al"])
  assert.equal(node.chat.state.messages[1].metadata.status, "stopped")
})

test("images and sources become parts of the answer", async () => {
  const node = await openChat(running)
  const parts = [
    { type: "file", mediaType: "image/png", url: "/blobs/1" },
    { type: "source-url", sourceId: "source-0", url: "https://a.example" },
  ]
  await node.chunks(node.take("uiStream"), ...opening, ...words("a"), ...parts, { type: "finish" })
  assert.deepEqual(node.chat.state.messages[1].parts.slice(2), parts)
})

test("a tool call goes through approval to its result", async () => {
  const node = await openChat(running)
  const stream = node.take("uiStream")
  const call = { toolCallId: "c", toolName: "refund" }
  await node.chunks(stream, opening[1], { type: "tool-input-start", ...call },
    { type: "tool-input-available", ...call, input: { cents: 5 } },
    { type: "tool-approval-request", toolCallId: "c", approvalId: "c" })
  const tools = () => node.chat.state.messages[1].parts.slice(1)
  assert.equal(node.chat.state.status, "approval")
  await assert.rejects(node.chat.approve("c"), TypeError)
  node.chat.approve("c", true)
  assert.deepEqual((await node.reply("approve")).input, { id: "c", approved: true })
  await node.chunks(stream, { type: "tool-input-available", ...call, input: { cents: 5 } })
  assert.deepEqual([node.chat.state.status, tools()[0].state], ["streaming", "input-available"])
  await node.chunks(stream, { type: "tool-output-available", toolCallId: "c", output: "done" })
  assert.deepEqual(tools().map(({ type, state, input, output }) => [type, state, input, output]),
    [["tool-refund", "output-available", { cents: 5 }, "done"]])
})

test("a prompt appears at once, appears once when stored, and disappears if it is rejected", async () => {
  const node = await openChat({ messages: [] })
  const ids = () => node.chat.state.messages.map(({ id }) => id)
  node.chat.send("hi", { id: "p" })
  assert.deepEqual([ids(), node.chat.state.status], [["p"], "submitted"])
  await node.reply("prompt", "p")
  await node.page(running)
  const rejected = node.chat.send("again", { whenBusy: "reject" })
  node.world.last.say({ type: "error", id: node.take("prompt").id,
    error: { group: "user", code: "chat_busy", message: "" } })
  await assert.rejects(rejected, { code: "chat_busy" })
  assert.deepEqual([ids(), node.chat.state.error.code], [["p"], "chat_busy"])
})

test("a prompt's files are uploaded once, and later prompts keep their order", async () => {
  const node = await openChat({ messages: [] })
  const reference = id => ({ id, kind: "chat", key: ["a"], size: 2, contentType: "text/plain" })
  const files = [new Blob(["hi"], { type: "text/plain" }), reference("old")]
  const sent = [node.chat.send("read", { id: "p", files }), node.chat.send("next", { id: "q" })]
  assert.deepEqual(node.chat.state.messages.map(({ id }) => id), ["p", "q"])
  const upload = await node.awaitCall("apus:blob-write")
  assert.deepEqual([upload.input.bytes, upload.input.contentType], [btoa("hi"), "text/plain"])
  node.world.last.say({ type: "reply", id: upload.id, output: reference("new") })
  await settle()
  const first = await node.reply("prompt", "p")
  assert.deepEqual(first.input, { content: "read", id: "p", files: [reference("new"), reference("old")] })
  assert.deepEqual((await node.reply("prompt", "q")).input, { content: "next", id: "q" })
  assert.deepEqual(await Promise.all(sent), ["p", "q"])

  node.chat.send("read", { id: "p", files })
  await settle()
  assert.deepEqual((await node.reply("prompt", "p")).input, first.input)
})

test("an edit keeps the files of a loaded, an older and a local prompt", async () => {
  const file = id => ({ type: "file", mediaType: "image/png", url: `/v2/actors/chat/a/blobs/${id}` })
  const withFile = id => [{ ...prompt(id), parts: [file(`${id}1`), ...prompt(id).parts] }, answer(id)]
  const page = { messages: [...withFile("b"), prompt("c"), answer("c")], before: 2 }
  const node = await openChat(page)
  const reference = id => ({ id, kind: "chat", key: ["a"], size: 0, contentType: "image/png" })
  const nextPrompt = async () => {
    await settle()
    const { replacing, files } = (await node.reply("prompt")).input
    return [replacing, files]
  }
  node.chat.edit("b", "new")
  node.chat.edit("c", "new")
  assert.deepEqual([await nextPrompt(), await nextPrompt()], [["b", [reference("b1")]], ["c", undefined]])

  node.chat.edit("a", "new")
  node.chat.send("next", { id: "d", files: [reference("d1")] })
  node.chat.edit("d", "new")
  await settle()
  await node.page(page)
  assert.deepEqual((await node.page({ messages: withFile("a") })).input, { before: 2 })
  assert.deepEqual([await nextPrompt(), await nextPrompt(), await nextPrompt()],
    [["a", [reference("a1")]], [undefined, [reference("d1")]], ["d", [reference("d1")]]])
})

test("a prompt whose upload is rejected disappears, and does not block the next one", async () => {
  const node = await openChat({ messages: [] })
  const rejected = node.chat.send("read", { files: [new Blob(["hi"])] })
  node.chat.send("next", { id: "q" })
  node.world.last.say({ type: "error", id: (await node.awaitCall("apus:blob-write")).id,
    error: { group: "access", code: "forbidden", message: "" } })
  await assert.rejects(rejected, { code: "forbidden" })
  await settle()
  assert.deepEqual(node.chat.state.messages.map(({ id }) => id), ["q"])
  assert.equal((await node.reply("prompt", "q")).input.id, "q")
})

test("another client's prompt is loaded, older pages stay, and unsubscribing cancels", async () => {
  const exchanges = (...ids) => ids.flatMap(id => [prompt(id), answer(id)])
  const node = await openChat({ messages: exchanges("b", "c"), before: 2 })
  node.chat.loadOlder()
  await node.page({ messages: exchanges("a") })
  node.world.last.say({ type: "event", id: node.subscription.id, payload: "p" })
  await node.page({ messages: [...exchanges("c"), prompt("p")], pending: ["p-answer"], before: 3 })
  const { messages, hasOlder } = node.chat.state
  assert.deepEqual([messages.filter(({ role }) => role === "user").map(({ id }) => id), hasOlder],
    [["a", "b", "c", "p"], false])
  const stream = node.take("uiStream")
  node.unsubscribe()
  assert.equal(node.take("cancel").id, stream.id)
})

test("an error that a retry cannot fix ends the waiting", async () => {
  const node = await openChat(running)
  node.world.last.say({ type: "error", id: node.take("uiStream").id,
    error: { group: "access", code: "forbidden", message: "" } })
  await settle()
  assert.deepEqual([node.chat.state.status, node.chat.state.error.code], ["error", "forbidden"])
})

test("an action with the name of a built-in method is reachable through actions", () => {
  const world = new TestWorld()
  const client = world.client()
  const order = withActions(client.actor("order", "a"))
  for (const result of [order.actions.history(3), order.history(), order.chat("hi")]) result.catch(() => {})
  world.last.welcome()
  assert.deepEqual(world.last.hear().map(({ type, action }) => action ?? `built-in ${type}`),
    ["history", "built-in history", "chat"])
  client.close()
})

test("a regenerated answer replaces the finished one, and a deleted exchange disappears", async () => {
  const node = await openChat({ messages: [prompt("p"), answer("p")], numbers: [1] })
  node.chat.regenerate("p")
  await settle()
  assert.equal((await node.reply("regenerateAnswer")).input, "p")
  node.world.last.lose()
  await node.connect({ ...running, numbers: [2] })
  await node.chunks(node.take("uiStream"), ...opening, ...words("new"))
  assert.deepEqual(node.texts, ["ok", "new"])
  node.chat.remove("p-answer")
  await settle()
  await node.reply("deleteExchange")
  assert.deepEqual(node.chat.state.messages, [])
})

test("a prompt follows its answer's status, and a streamed answer receives its stored details", async () => {
  const node = await openChat({ ...running, messages: [{ ...prompt("p"), metadata: { status: "queued" } }] })
  const stream = node.take("uiStream")
  await node.chunks(stream, ...opening, ...words("ok"))
  assert.equal(node.chat.state.messages[0].metadata.status, "running")
  await node.chunks(stream, { type: "finish" })
  node.world.last.say({ type: "reply", id: stream.id, output: null })
  await settle()
  const stored = { ...answer("p"), metadata: { status: "completed", finishedAt: "2026-03-01T12:00:00Z" } }
  await node.page({ messages: [prompt("p"), stored] })
  assert.deepEqual(node.chat.state.messages[1], stored)
})

test("a chat is not current while the stream of an answer is interrupted", async () => {
  const node = await openChat(running)
  assert.equal(node.chat.state.isCurrent, true)
  const { id } = node.take("uiStream")
  node.world.last.say({ type: "error", id, error: { group: "access", code: "limited" } })
  await node.world.clock.pass(1_000)
  assert.equal(node.chat.state.isCurrent, false)
  node.world.last.say({ type: "opened", id: node.take("uiStream").id })
  assert.equal(node.chat.state.isCurrent, true)
})
