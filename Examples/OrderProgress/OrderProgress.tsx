import { useEffect, useState } from "react"
import { createApus } from "apus/react"
import { nodes } from "./nodes.js"

const { useActor, useWorkflow, useOnline } = createApus(nodes)

/** Follows an order. Using the actor begins the order if it is a new one. */
export function OrderProgress({ order }: { order: string }) {
  const { connection, connStatus } = useActor({ name: "orderProcessor", key: [order] })
  const [status, setStatus] = useState("pending")

  useEffect(() => {
    // The actor retains its latest status, so it also arrives after a reload or a lost connection.
    connection?.on("statusUpdated", (next: string) => setStatus(next))
  }, [connection])

  if (connStatus !== "connected") return <p>Connecting…</p>
  return <p>Order status: <strong>{status}</strong></p>
}

/** Shows what its run does, and stops it. */
export function OrderRun({ order }: { order: string }) {
  const { status, run, pause, resume, cancel } = useWorkflow({ name: "orderProcessor", key: [order] })
  if (!run) return null
  const by = "a customer"
  return <p>
    The run is {status}{run.waitingFor && `: ${run.waitingFor}`}{" "}
    {status === "paused" && <button onClick={() => resume({ by })}>Go on</button>}
    {status === "running" && <button onClick={() => pause({ by })}>Pause</button>}
    {status !== "completed" && status !== "cancelled" && <button onClick={() => cancel({ by })}>Cancel</button>}
  </p>
}

export function ConnectionNotice() {
  if (useOnline()) return null
  return <p role="alert">The connection is lost. The order goes on, and so will this page.</p>
}
