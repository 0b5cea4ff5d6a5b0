// Starts the cluster, and serves the page, a mock sign-in, the mock services and the crash test.

import { createHmac } from "node:crypto"
import { json } from "node:stream/consumers"
import { fileURLToPath, pathToFileURL } from "node:url"
import { serve } from "../../OrderProgress/serve.js"
import { Cluster } from "./cluster.js"
import { MailProvider } from "./mail-provider.js"
import { crashTestMails, findArticle, initialMails, otherTenantMail, staff } from "./samples.js"

/** @param {string} program the path of the built backend @param {number} [port] */
export async function startDemo(program, port = 0) {
  const folder = fileURLToPath(new URL("../page", import.meta.url))
  const server = await serve({ port, folder, onPost: request => respond(request) })
  const origins = ["127.0.0.1", "localhost"].map(host => `http://${host}:${server.address().port}`)
  const cluster = new Cluster()
  const provider = new MailProvider(cluster)
  /** @type {Record<string, (body: any, headers: Record<string, string>) => unknown>} */
  const routes = {
    "/settings": () => ({ staff, nodes: cluster.nodes.map(node => node.url) }),
    "/token": ({ sub }) => signToken(staff.find(user => user.sub === sub), cluster.jwtSecret),
    "/articles": ({ words }) => findArticle(words),
    "/receive": mail => provider.receive(mail),
    "/send": (reply, headers) => provider.send(reply, headers["idempotency-key"]),
    "/audit": () => provider.audit(),
    "/kill": ({ key }) => killOwner(key, cluster, provider),
    "/cluster": async ({ key }) => ({
      isHealthy: await cluster.isHealthy(),
      owner: key ? await cluster.owner(key) : -1,
      running: cluster.nodes.map(node => Boolean(node.process)),
    }),
  }

  /** @param {import("node:http").IncomingMessage} request */
  async function respond(request) {
    const { url, headers } = request
    if (headers.origin && !origins.includes(headers.origin)) throw new Error(`open the page at ${origins[0]}`)
    if (!routes[url]) throw new Error(`${url} does not exist`)
    return routes[url](await json(request), headers)
  }

  const stop = () => {
    cluster.stop()
    server.close().closeAllConnections()
  }
  try {
    await cluster.start(program, origins, { DESK_SERVICES_URL: origins[0], DESK_MAIL_SECRET: provider.secret })
    for (const mail of initialMails) await provider.receive({ ...mail, tenant: "fernway" })
    await provider.receive({ ...otherTenantMail, tenant: "kiln" })
  } catch (error) {
    stop()
    throw error
  }
  return { origin: origins[0], cluster, provider, stop }
}

/**
 * Kills a ticket's node while mail arrives, and measures the time until the ticket responds again.
 * @param {string[]} key
 * @param {Cluster} cluster
 * @param {MailProvider} provider
 * @returns {Promise<{ killed: number, successor: number, milliseconds: number }>}
 */
async function killOwner(key, cluster, provider) {
  if (!await cluster.isHealthy()) throw new Error("The cluster is still recovering. Try again in a moment.")
  const killed = await cluster.owner(key)
  const [first, ...others] = crashTestMails.map(mail => ({ ...mail, tenant: key[0] }))
  await provider.receive(first)
  cluster.nodes[killed].process.kill("SIGKILL")
  const start = performance.now()
  const [milliseconds] = await Promise.all([
    cluster.request(`/v2/actors/ticket/${key}/actions/thread`, { body: null }).then(() => performance.now() - start),
    ...others.map(mail => provider.receive(mail)),
  ])
  return { killed, successor: await cluster.owner(key), milliseconds }
}

/** @param {object} claims @param {string} secret @returns {string} a JWT that is valid for an hour */
function signToken(claims, secret) {
  const iat = Math.floor(Date.now() / 1000)
  const content = [{ alg: "HS256" }, { ...claims, iat, exp: iat + 3600 }]
    .map(part => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".")
  return `${content}.${createHmac("sha256", secret).update(content).digest("base64url")}`
}

if (import.meta.url === pathToFileURL(process.argv[1]).href) {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit())
  console.log("Starting three nodes…")
  try {
    const { origin, cluster } = await startDemo(process.argv[2], Number(process.argv[3]))
    console.log(`Help desk: ${origin}\nInspector: ${cluster.nodes[0].url} (token ${cluster.operatorToken})`)
    console.log(`Data and logs, deleted on exit: ${cluster.folder}`)
  } catch (error) {
    console.error(error.code === "EADDRINUSE" ? `port ${error.port} is in use; set DESK_PORT` : error.message)
    process.exit(1)
  }
}
