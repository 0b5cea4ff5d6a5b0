// Generated keys pass through an nginx that decodes and normalizes paths.

import assert from "node:assert/strict"
import { existsSync } from "node:fs"
import { writeFile } from "node:fs/promises"
import { join } from "node:path"
import { after, before, test } from "node:test"
import { createClient } from "../../src/index.js"
import { begin } from "../support/children.js"
import { Nodes, freePorts } from "../support/nodes.js"
import { WebSocket } from "../support/sockets.js"
import { until } from "../support/until.js"
import { chances } from "../support/world.js"

const pieces = [...",/\\%?#;+~. \n\0:@&=aé🛒", "..", "/../", "//", "%2F", "~2F", "escaped"]
const delimitedKeys = [["Doe, Jane"], ["acme", "x/../globex,7"], [""]]

/** @type {Nodes} */
let nodes
/** @type {import("node:child_process").ChildProcess} */
let nginx
/** @type {string} */
let proxy

before(async () => {
  nodes = await Nodes.start()
  const [port] = await freePorts(1)
  proxy = `http://127.0.0.1:${port}`
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(name => `${name}_temp_path .;`)
  await writeFile(join(nodes.folder, "nginx.conf"), `
    daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
    http {
      access_log off; ${temporary.join(" ")}
      proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Connection $http_connection;
      server {
        listen 127.0.0.1:${port};
        location ^~ /apus/ { proxy_pass ${nodes.urls[0]}/; }
      }
    }`)
  nginx = begin("nginx", ["-p", nodes.folder, "-c", "nginx.conf", "-e", "stderr"],
    { env: { PATH: `${process.env.PATH}:/usr/sbin` }, stdio: ["ignore", "ignore", "inherit"] })
  await until("nginx listens", () => existsSync(join(nodes.folder, "nginx.pid")))
})
after(async () => {
  nginx.kill("SIGKILL")
  await nodes.stop()
})

/**
 * Stores a blob in each actor, and downloads it from its URL.
 * @param {string} url
 * @param {string[][]} keys
 * @returns {Promise<void>}
 */
async function transfer(url, keys) {
  const client = createClient(url, { WebSocket, direct: false })
  try {
    for (const key of keys) {
      const { blobs } = client.actor("verifyAccount", key)
      const blob = await blobs.store(JSON.stringify(key))
      const response = await fetch(await blobs.url(blob, { download: true }))
      assert.deepEqual([blob.key, await response.json()], [key, key])
    }
  } finally {
    client.close()
  }
}

test("keys survive a path prefix", async () => {
  const random = chances(1)
  const below = (/** @type {number} */ limit) => Math.floor(random() * limit)
  const part = () => Array.from({ length: below(5) }, () => pieces[below(pieces.length)]).join("")
  const generated = Array.from({ length: 30 }, () => Array.from({ length: 1 + below(3) }, part))
  await transfer(`${proxy}/apus`, [...delimitedKeys, ["."], [".."], ["~"], ...generated])
})
