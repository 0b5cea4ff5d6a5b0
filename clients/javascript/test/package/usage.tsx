// What TypeScript says to those who use the installed package. Checked, never run.
import { createClient, ApusError } from "apus"
import { createApus, useActor } from "apus/react"
import { useEffect } from "react"

type Shop = {
  counter: {
    state: { count: number }
    actions: {
      increment: (amount: number) => number
      getState: () => { count: number }
      history: () => string[]
    }
    queues: { requests: (change: { delta: number }) => { count: number } }
    streams: { watch: (from: number) => { count: number } }
    events: { changed: number }
  }
  order: { input: { total: number } }
  room: {
    parameters: { name: string }
    presence: { away: boolean }
    events: { said: string }
    signals: { typing: boolean }
  }
}

export function Connected() {
  const { client, useConnection } = createApus<Shop>()
  const room = useConnection({ name: "room", key: "a", parameters: { name: "ada" } })
  room.useEvent("said", text => text.trim())
  room.useSignal("typing", (isTyping, sender) => void (isTyping && sender?.user.trim()))
  // @ts-expect-error the payload is a boolean
  void room.signal("typing", "yes")
  // @ts-expect-error an event is not a signal
  client.actor("room", "a").openConnection({ parameters: { name: "ada" } }).onSignal("said", () => {})
  // @ts-expect-error the name is a string
  useConnection({ name: "room", key: "a", parameters: { name: 7 } })
  const isAway: boolean | undefined = room.presence.get("ada")?.away
  return isAway
}

export async function typed() {
  const client = createClient<Shop>(["https://a.example", new URL("https://b.example")], { timeoutMs: 5_000 })
  const counter = client.actor("counter", ["a", "b"])
  const count: number = await counter.call("increment", 1, { signal: new AbortController().signal })
  const state: { count: number } = await counter.call("getState")
  const reply: { count: number } = await counter.request("requests", { delta: count })
  const change = { delta: 1 }
  const late: { count: number } | undefined = await counter.request("requests", change, { timeoutMs: 5 })
  counter.on("changed", total => total.toFixed(), { subscribed: ({ gap }) => void gap })
  await client.actor("order", "o").create({ total: 5 })
  await client.actor("order", "o").call("anything", state, { timeoutMs: Infinity })
  const { run } = await counter.get()
  if (run?.status === "waiting") await counter.cancel({ by: "ada", rollback: true })
  await counter.restart({ repeat: ["charge"], messages: "discard" })
  await counter.destroy({ rollback: false, abandon: true })
  client.on("online", online => void (online === true))

  for await (const value of counter.callStream("watch", 1, { after: "7" })) value.count.toFixed()
  for await (const event of counter.readStream<string>("answer")) if (event.type === "value") event.value.trim()

  // @ts-expect-error the action needs an input
  await counter.call("increment")
  // @ts-expect-error the query takes no input
  await counter.call("getState", 1)
  // @ts-expect-error the action returns a stream
  await counter.call("watch", 1)
  // @ts-expect-error the action returns no stream
  counter.callStream("increment", 1)
  // @ts-expect-error the stream needs an input
  counter.callStream("watch")
  // @ts-expect-error there is no such event
  counter.on("chnaged", () => {})
  // @ts-expect-error there is no such kind
  client.actor("countre", "a")
  // @ts-expect-error an amount is a number
  await counter.call("increment", "1")
  // @ts-expect-error there is no such action
  await counter.call("decrement", 1)
  // @ts-expect-error nobody may have answered in time
  late.count
  return reply
}

export async function untyped() {
  const order = createClient("https://orders.example").actor("orderProcessor", "order-123")
  order.on("statusUpdated", (status: string) => status)
  const { status } = await order.call("getState")
  try { await order.send("approval", { approved: true }) } catch (error) {
    if (error instanceof ApusError && error.is("queue", "full")) return error.metadata
  }
  return status
}

const { useActor: useShop, useActorState, useAgent, useWorkflow } = createApus<Shop>()

export function Component() {
  const { connection, connStatus } = useActor({ name: "orderProcessor", key: ["order-123"] })
  const counter = useShop({ name: "counter", key: "a" })
  const { state, pause } = useWorkflow({ name: "counter", key: "a" })
  useEffect(() => {
    if (!connection) return
    connection.on("statusUpdated", (status: string) => status)
  }, [connection])
  counter.useEvent("changed", total => total)
  // @ts-expect-error there is no such event
  counter.useEvent("chnaged", () => {})
  // @ts-expect-error the payload is a number
  counter.useEvent("changed", (total: string) => total)
  // @ts-expect-error an order's total is a number
  useShop({ name: "order", key: "o", input: { total: "5" } })
  // @ts-expect-error the state has no such member
  useActorState({ name: "counter", key: "a" }).state?.total
  // @ts-expect-error a decision is required
  useAgent({ name: "counter", key: "a" }).approve("call-1")
  counter.connection?.actions.history().then(names => names.join())
  const add = async () => void (await counter.connection?.increment(1))?.toFixed()
  // @ts-expect-error an amount is a number
  const wrong = () => counter.connection?.increment("1")
  if (connStatus !== "connected") return null
  return <button onClick={add} onDoubleClick={wrong} onBlur={() => pause()}>{state?.count}</button>
}
