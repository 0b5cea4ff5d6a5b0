import type { BlobReference } from "apus"
import { useEffect, useRef, useState } from "react"
import { Avatar, Status } from "./badges.tsx"
import { CustomerMail } from "./CustomerMail.tsx"
import { client, useActorState, useConnection, user } from "./session.tsx"

type Entry = {
  id: number
  mail: { author: string; text: string; files: BlobReference[] }
  isReply: boolean
  at: string
  delivery?: "delivered" | "rejected"
}

/** Edited replies by ticket number, so that switching tickets does not discard them. */
const edits = new Map<string, string | undefined>()

export function Ticket({ number }: { number: string }) {
  const address = { name: "ticket", key: [user.tenant, number] }
  const { state, exists, isKnown } = useActorState(address)
  const { actor, presence } = useConnection(address)
  const [thread, setThread] = useState<Entry[]>([])
  const [edit, setEdit] = useState(edits.get(number))
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<Error>()
  const list = useRef<HTMLOListElement>(null)

  useEffect(() => {
    let isCurrent = true
    if (state) actor?.call("thread").then((entries: Entry[]) => isCurrent && setThread(entries), setError)
    return () => { isCurrent = false }
  }, [actor, state?.lastMail, state?.unsent])
  useEffect(() => { list.current?.scrollTo(0, list.current.scrollHeight) }, [thread.length])
  useEffect(() => { edits.set(number, edit) }, [number, edit])

  if (!actor || isKnown && !exists) return <p className="empty">Ticket #{number} does not exist</p>
  if (!state || thread.length === 0) return <p className="empty">{error?.message ?? "Loading…"}</p>

  const text: string = edit ?? state.draft ?? ""
  const lastMail = thread.at(-1)!.id
  const viewers: string[] = [...presence].filter(([id]) => id !== user.sub).map(([, { name }]) => name)
  const isDrafting = state.dueAt && typeof state.draft !== "string"
  const perform = (action: string, input: unknown) => {
    setBusy(true)
    setError(undefined)
    actor.call(action, input).then(() => {
      edits.delete(number)
      setEdit(undefined)
    }, setError).finally(() => setBusy(false))
  }

  return <>
    <header>
      <div><h2>{state.subject}</h2><small>#{number} · {state.address}</small> <Status state={state} /></div>
      <button disabled={isBusy || state.status === "resolved"} onClick={() => perform("resolve", lastMail)}>
        Resolve
      </button>
    </header>
    {viewers.map(name => <p key={name} className="viewer"><Avatar name={name} />{name} is also viewing</p>)}
    <ol ref={list} tabIndex={0} aria-label="Conversation">
      {thread.map(entry => <Message key={entry.id} {...entry} />)}
    </ol>
    <div className="composer">
      <label htmlFor="reply">
        {state.draft ? "✦ Drafted by the agent" : isDrafting ? "✦ The agent is drafting…" : "Your reply"}
      </label>
      <textarea id="reply" rows={5} maxLength={10_000} value={text} readOnly={isBusy}
        placeholder={`Write to ${state.customer}`} onChange={event => setEdit(event.target.value)} />
      {error && <p role="alert">{error.message}</p>}
      <div className="spread">
        <CustomerMail ticket={number} state={state} />
        <button className="primary" disabled={isBusy || !text.trim()}
          onClick={() => perform("approve", { text, lastMail })}>{state.draft ? "Approve and send" : "Send"}</button>
      </div>
    </div>
  </>
}

function Message({ mail, isReply, at, delivery }: Entry) {
  const labels = { sending: "Sending…", delivered: "Delivered", rejected: "Rejected by the mail provider" }
  return <li className={isReply ? "reply" : ""}>
    <Avatar name={mail.author} />
    <article>
      <div className="spread">
        <b>{mail.author}</b>
        <small>
          {isReply && `${labels[delivery ?? "sending"]} · `}
          {new Date(at).toLocaleTimeString([], { timeStyle: "short" })}
        </small>
      </div>
      <p>{mail.text}</p>
      {mail.files.map(file => <Attachment key={file.id} file={file} />)}
    </article>
  </li>
}

function Attachment({ file }: { file: BlobReference }) {
  const { blobs } = client.actor(file.kind, file.key)
  const [preview, setPreview] = useState<string>()
  useEffect(() => {
    if (/^image\/(png|jpeg|gif|webp)$/.test(file.contentType)) blobs.url(file).then(setPreview)
  }, [file.id])
  // The URL is created on demand, because it contains a token and the address of a live node.
  const download = async () => open(await blobs.url(file, { download: true }))
  return <button className="file" onClick={download}>
    {preview && <img src={preview} alt="" />}
    ↓ {file.name} <small>{Math.ceil(file.size / 1000)} KB</small>
  </button>
}
