import { type FormEvent, useRef, useState } from "react"
import { type TicketState, post, user } from "./session.tsx"

type Properties = { ticket?: string; state?: TicketState; onSent?: (ticket: string) => void }

/** Sends a mail through the mock provider, either to a new ticket or to an existing one. */
export function CustomerMail({ ticket, state, onSent }: Properties) {
  const dialog = useRef<HTMLDialogElement>(null)
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<Error>()

  async function send(form: HTMLFormElement): Promise<void> {
    const fields = new FormData(form)
    const files = (fields.getAll("files") as File[]).filter(file => file.name)
    if (files.reduce((sum, file) => sum + file.size, 0) > 20e6) throw new Error("Attach at most 20 MB.")
    const number = await post<string>("/receive", {
      ...Object.fromEntries(fields), tenant: user.tenant, ticket, isUrgent: fields.has("isUrgent"),
      files: await Promise.all(files.map(encode)),
    })
    form.reset()
    dialog.current?.close()
    onSent?.(number)
  }

  function submit(event: FormEvent<HTMLFormElement>): void {
    event.preventDefault()
    setBusy(true)
    setError(undefined)
    send(event.currentTarget).catch(setError).finally(() => setBusy(false))
  }

  return <>
    <button onClick={() => dialog.current?.showModal()}>{ticket ? "Reply as customer" : "Simulate mail"}</button>
    <dialog ref={dialog} aria-label="Write as a customer">
      <form onSubmit={submit}>
        <h2>Write as a customer</h2>
        <label>Name<input name="name" required defaultValue={state?.customer ?? "Alex Morgan"} /></label>
        <label hidden={Boolean(ticket)}>
          Address<input name="address" type="email" required defaultValue="alex@example.com" />
        </label>
        <label hidden={Boolean(ticket)}>Subject<input name="subject" required defaultValue="Damaged lamp" /></label>
        <label>Message<textarea name="text" rows={4} required defaultValue="My order arrived damaged." /></label>
        <label>Attachments<input name="files" type="file" multiple /></label>
        <label><input name="isUrgent" type="checkbox" /> Urgent: escalate after 10 seconds</label>
        {error && <p role="alert">{error.message}</p>}
        <div className="spread">
          <button type="button" onClick={() => dialog.current?.close()}>Cancel</button>
          <button className="primary" disabled={isBusy}>Send mail</button>
        </div>
      </form>
    </dialog>
  </>
}

function encode(file: File): Promise<{ name: string; type: string; content: string }> {
  return new Promise((resolve, reject) => {
    const reader = new FileReader()
    const type = file.type || "application/octet-stream"
    reader.onload = () => resolve({ name: file.name, type, content: String(reader.result).split(",")[1] ?? "" })
    reader.onerror = () => reject(reader.error)
    reader.readAsDataURL(file)
  })
}
