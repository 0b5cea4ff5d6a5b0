// Passes the generated values of clients/python/tests/test_crossing.py through this client and a node.
// Each input line is the JSON of a value. Each output line is that value after two round trips.
import { readFileSync } from "node:fs"
import { createClient } from "../../src/index.js"
import { format, parse } from "../../src/json.js"
import { WebSocket } from "./sockets.js"

const [url, token] = process.argv.slice(2)
const client = createClient(url, { token, WebSocket, timeoutMs: 120_000 })
const actor = client.actor("echo", "javascript")
for (const line of readFileSync(0, "utf8").split("\n")) {
  const received = await actor.call("echo", parse(line))
  console.log(format(await actor.call("echo", received)))
}
client.close()
