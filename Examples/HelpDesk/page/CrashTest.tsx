import { useEffect, useState } from "react"
import { post, user } from "./session.tsx"

type Cluster = { isHealthy: boolean; owner: number; running: boolean[] }
type Failover = { killed: number; successor: number; milliseconds: number }
type Audit = { acknowledged: number; stored: number; approved: number; delivered: number; matches: boolean }

/** Repeats a request to the demo server. The result is undefined after a failure and in a hidden tab. */
function usePolling<Result>(path: string, body: object = {}): Result | undefined {
  const [result, setResult] = useState<Result>()
  useEffect(() => {
    let isCurrent = true
    const poll = async () => {
      const next = document.hidden ? undefined : await post<Result>(path, body).catch(() => undefined)
      if (!isCurrent) return
      setResult(next)
      setTimeout(poll, 1000)
    }
    void poll()
    return () => { isCurrent = false }
  }, [path, JSON.stringify(body)])
  return result
}

export function CrashTest({ number }: { number: string }) {
  const key = number ? [user.tenant, number] : undefined
  const cluster = usePolling<Cluster>("/cluster", { key })
  const [failover, setFailover] = useState<Failover>()
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<Error>()
  const kill = () => {
    setBusy(true)
    setError(undefined)
    setFailover(undefined)
    post<Failover>("/kill", { key }).then(setFailover, setError).finally(() => setBusy(false))
  }

  return <aside>
    <h2>Crash test</h2>
    <p>This desk runs on three nodes. Kill one while mail arrives, and keep working.</p>
    <ul>
      {cluster?.running.map((isRunning, index) => <li key={index} className={isRunning ? "" : "down"}>
        <b>Node {index + 1}</b>
        <small>{!isRunning ? "Restarting…" : index === cluster.owner ? `Runs #${number}` : "Replica"}</small>
      </li>)}
    </ul>
    <button className="danger" disabled={isBusy || !key || !cluster?.isHealthy} onClick={kill}>
      {!cluster ? "Connecting…" : isBusy || !cluster.isHealthy ? "Recovering…" : "Kill this ticket’s node"}
    </button>
    {error && <p role="alert">{error.message}</p>}
    {failover && <p role="status">
      Node {failover.killed + 1} received SIGKILL. Node {failover.successor + 1} served the
      ticket <b>{(failover.milliseconds / 1000).toFixed(1)} s</b> later.
    </p>}
    {/* The key discards the report from before the crash. */}
    <AuditReport key={failover?.milliseconds} hasCrashed={Boolean(failover)} />
  </aside>
}

function AuditReport({ hasCrashed }: { hasCrashed: boolean }) {
  const audit = usePolling<Audit>("/audit")
  const success = hasCrashed ? "✓ Nothing lost or sent twice" : "✓ All records match"
  return <>
    <h2>Live audit</h2>
    <p>The mail provider’s own records, compared with all tenants’ tickets.</p>
    <dl>
      <dt>Mails accepted</dt><dd>{audit?.acknowledged}</dd>
      <dt>Mails in tickets</dt><dd>{audit?.stored}</dd>
      <dt>Replies approved</dt><dd>{audit?.approved}</dd>
      <dt>Replies delivered</dt><dd>{audit?.delivered}</dd>
    </dl>
    <p className={`verdict ${audit?.matches ? "answered" : "open"}`}>
      {!audit ? "Checking…" : audit.matches ? success : "The records do not match yet"}
    </p>
  </>
}
