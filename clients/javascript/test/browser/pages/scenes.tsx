// What tests look at, chosen by `?scene=`; `?node=` names the node.
import { StrictMode, useEffect, useState } from "react"
import { createRoot } from "react-dom/client"
import { createApus } from "apus/react"

const query = new URLSearchParams(location.search)
const { client, useActor, useActorState, useWorkflow, useOnline } = createApus(query.getAll("node"))

/** Each status that arrives, in the manner of pages that never take a listener back. */
function Statuses({ order }: { order: string }) {
  const { connection, connStatus } = useActor({ name: "orderProcessor", key: [order] })
  const [statuses, setStatuses] = useState<string[]>([])
  useEffect(() => {
    if (!connection) return
    connection.on("statusUpdated", (status: string) => setStatuses(known => [...known, status]))
  }, [connection])
  return <p>{order} {connStatus}: {statuses.join(", ")}</p>
}

/** Two views of one actor, of which one calls its actions as methods. */
function Counters() {
  const [shown, setShown] = useState(2)
  return <>
    {Array.from({ length: shown }, (_, index) => <Counter key={index} />)}
    <button id="fewer" onClick={() => setShown(shown - 1)}>fewer</button>
  </>
}

function Counter() {
  const counter = useActor({ name: "counter", key: "shared" })
  const [count, setCount] = useState("?")
  return <button className="counter" disabled={!counter.isConnected}
    onClick={async () => setCount(`${await counter.connection?.increment(1)}`)}>count {count}</button>
}

/** An order that is chosen while another one goes on, heard in both ways. */
function Chosen() {
  const [order, setOrder] = useState("first")
  const [heard, setHeard] = useState<string[]>([])
  const hear = (how: string) => (status: string) => setHeard(known => [...known, `${how} ${order} ${status}`])
  const { connection, useEvent } = useActor({ name: "orderProcessor", key: [order] })
  useEvent("statusUpdated", hear("hook"))
  useEffect(() => { connection?.on("statusUpdated", hear("effect")) }, [connection])
  return <>
    <p>chosen {order}: {heard.join(", ")}</p>
    <button id="other" onClick={() => setOrder("second")}>other</button>
  </>
}

/** A run with what a person can do to it. */
function Run() {
  const { status, state, approve, create, pause, resume, cancel, isKnown, exists } =
    useWorkflow({ name: "order", key: query.get("order")! })
  return <>
    <p>run {isKnown ? exists ? status : "absent" : "unknown"} {state?.status}</p>
    {Object.entries({ create, approve, pause, resume, cancel }).map(([name, command]) =>
      <button key={name} id={name} onClick={() => command()}>{name}</button>)}
  </>
}

/** Wrong properties, which must not take the page down. */
function Wrong() {
  const none = useActor({ name: "order", key: undefined as any })
  const off = useActor({ name: "order", key: "off", enabled: false })
  const unknown = useActor({ name: "nothing", key: "a" })
  return <p>{none.error?.name} {String(none.connection)}, {off.connStatus} {String(off.connection)},
    {unknown.connStatus} {(unknown.error as any)?.code}</p>
}

function Connection() {
  const { connStatus, error } = useActor({ name: "counter", key: "connection", create: false })
  return <p>{useOnline() ? "online" : "offline"} {connStatus} {(error as any)?.code}</p>
}

/** Shows a status that comes only from events, beside the live state. */
function Listener() {
  const order = { name: "orderProcessor", key: [query.get("order")!] }
  const { connection, connStatus } = useActor(order)
  const [status, setStatus] = useState("pending")
  useEffect(() => {
    if (!connection) return
    connection.on("statusUpdated", (next: string) => setStatus(next))
  }, [connection])
  const { state } = useActorState(order)
  return <p>{connStatus}, event {status}, state {state?.status}</p>
}

/** Renders `useActor` with the options that the test passes to `setOptions`. */
function Changing() {
  const [options, setOptions] = useState({ create: false })
  Object.assign(window, { setOptions })
  const order = { name: "order", key: "changing" }
  const { connStatus, error } = useActor({ ...order, ...options })
  const { state } = useActorState(order)
  return <p>{connStatus}: {(error as any)?.code ?? state?.customer ?? "absent"}</p>
}

const Strict = () => <Statuses order={query.get("order")!} />
const Scene = { Listener, Changing, Strict, Counters, Chosen, Run, Wrong, Connection }[query.get("scene")!]!
Object.assign(window, { client })
createRoot(document.querySelector("main")!).render(<StrictMode><Scene /></StrictMode>)
