import { useEffect, useState } from "react"
import type { Entry } from "apus"
import { createApus } from "apus/react"
import { nodes } from "./nodes.js"

const { useActor, useWorkflow, useOnline } = createApus(nodes)

/** Follows an order. `useActor` creates a new order, which starts its run. */
export function OrderProgress({ order }: { order: string }) {
  const { connection, error } = useActor({ name: "orderProcessor", key: [order] })
  const [status, setStatus] = useState("pending")

  useEffect(() => {
    // The actor retains its latest status, so it also arrives after a reload or a lost connection.
    connection?.on("statusUpdated", (next: string) => setStatus(next))
  }, [connection])

  return <p>Order status: <strong>{status}</strong> {error && <span role="alert">{error.message}</span>}</p>
}

const steps = {
  "validate": "Check the order", "charge-payment": "Charge the card", "fulfill": "Ship the parcel",
}

/** Shows the steps of the order's run, with buttons to pause, resume, recover and cancel the run. */
export function OrderRun({ order }: { order: string }) {
  const { run, entries = [], pause, resume, recover, cancel } =
    useWorkflow({ name: "orderProcessor", key: [order], history: true })
  const [error, setError] = useState("")
  if (!run) return <p>Connecting…</p>

  const perform = (command: typeof pause) => () =>
    command({ by: "a customer" }).then(() => setError(""), failure => setError(failure.message))
  const entryOf = (step: string) => entries.find(({ path }) => path === step)
  const current = Object.keys(steps).find(step => entryOf(step)?.status !== "completed")
  const isActive = ["pending", "running", "retrying"].includes(run.status)
  return <>
    <ol>
      {Object.entries(steps).map(([step, title]) => <Step key={step} title={title} entry={entryOf(step)}
        status={step === current ? run.status : entryOf(step)?.status} />)}
    </ol>
    <div className="controls">
      <p role="status">The run {run.status === "failed" ? "has" : "is"} {run.status}.</p>
      {isActive && <button onClick={perform(pause)}>Pause</button>}
      {run.status === "paused" && <button className="primary" onClick={perform(resume)}>Resume</button>}
      {run.status === "failed" && <button className="primary" onClick={perform(recover)}>Retry</button>}
      {(isActive || run.status === "paused") && <button onClick={perform(cancel)}>Cancel</button>}
    </div>
    {error && <p role="alert">{error}</p>}
  </>
}

function Step({ title, status, entry }: { title: string; status?: string; entry?: Entry }) {
  const failure = entry?.failure ?? entry?.failures?.at(-1)
  return <li className={status}>
    <b>{title}</b> <span className="status">{status}</span>
    {entry?.attempts > 1 && <span className="note"> · {entry?.attempts} attempts</span>}
    {failure && <p className="note">Last error: {failure.message.replace(/^POST .*? \d{3}: /, "")}</p>}
  </li>
}

export function ConnectionNotice() {
  return useOnline()
    ? <p className="note">Kill the node and start it again. Completed steps are not repeated.</p>
    : <p role="alert">The connection is lost. The order is saved, and this page reconnects automatically.</p>
}
