// A page that is rendered on a server, where there is neither a document nor a connection.
import assert from "node:assert/strict"
import { createApus } from "apus/react"
import { createElement } from "react"
import { renderToString } from "react-dom/server"

const { client, useActor, useConnection, useWorkflow, useOnline } = createApus("/apus")

function Page() {
  const { connection, connStatus, useEvent } = useActor({ name: "counter", key: "a" })
  useEvent("changed", () => {})
  const { isKnown } = useWorkflow({ name: "counter", key: "a" })
  return createElement("p", null, [connStatus, connection?.kind, isKnown, useOnline()].join(" "))
}

globalThis.WebSocket = class { constructor() { throw new Error("a server has connected") } }
globalThis.fetch = () => { throw new Error("a server has asked") }
console.error = complaint => { throw new Error(complaint) }
console.log(renderToString(createElement(Page)), client.status)

const Mistaken = () => useActor({ name: "counter", key: "a", createWithInput: 1 }).connStatus
assert.throws(() => renderToString(createElement(Mistaken)), /did you mean input/)

const parameters = new WeakRef({ user: "ada" })
const Room = () => useConnection({ name: "room", key: "a", parameters: parameters.deref() }).status
renderToString(createElement(Room))
await new Promise(resolve => setTimeout(resolve))
globalThis.gc()
if (parameters.deref()) throw new Error("useConnection retains the parameters of a server render")
