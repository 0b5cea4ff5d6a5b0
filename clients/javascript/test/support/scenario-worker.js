// The JavaScript worker for clients/python/tests/test_scenarios.py, which describes its settings and orders.
import { execSync } from "node:child_process"
import { existsSync, readFileSync } from "node:fs"
import { setTimeout as pause } from "node:timers/promises"
import { Slots, createClient } from "../../src/index.js"
import { WebSocket } from "./sockets.js"

const settings = JSON.parse(process.argv[2])
const token = () => readFileSync(settings.tokenFile, "utf8")
const client = createClient(settings.url, { WebSocket, token })
const slots = settings.isShared ? new Slots(settings.slots) : settings.slots
const drainTimeoutMs = 1000 * settings.drainSeconds

/** @type {import("../../types/index.js").Handler} */
async function handle(job, { action, gate, file }) {
  let copy
  console.log(`began ${job.key[0]}`)
  switch (action) {
    case "wait":
      while (!existsSync(gate)) await pause(20, undefined, { signal: job.signal })
      break
    case "hang":
      await new Promise(() => {})
      break
    case "freeze":
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
      break
    case "crash":
      process.kill(process.pid, "SIGKILL")
      break
    case "compute":
      while (!existsSync(gate)) {
        execSync("sleep 0.1")
        await job.heartbeat()
      }
      break
    case "copy":
      copy = await job.blobs.store(job.blobs.read(file), { name: file.name, contentType: file.contentType })
  }
  console.log(`returned ${job.key[0]}`)
  return { attempt: job.attempt, file: copy }
}

for (const task of settings.tasks) client.work(task, { slots, drainTimeoutMs }, handle)
