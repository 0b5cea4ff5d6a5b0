/**
 * Where a node listens, or what stands in front of it.
 * @typedef {object} NodeURL
 * @property {string} socket for WebSocket
 * @property {string} http for everything else
 */

/**
 * Reads `https://HOST`, `http://HOST:PORT/PREFIX` or `HOST:PORT`; a path alone is one of the page's own host.
 * @param {string | URL} text
 * @returns {NodeURL}
 * @throws {TypeError}
 */
export function nodeURL(text) {
  // Where pages are rendered on a server nobody connects, whatever the address.
  const place = globalThis.location?.href ?? "http://127.0.0.1:7420"
  const written = String(text)
  const full = written.startsWith("/") || written.includes("://") ? written : `http://${written}`
  let url
  try { url = new URL(full, place) } catch { url = undefined }
  const http = url?.protocol.replace(/^ws/, "http")
  const isHTTP = http === "http:" || http === "https:"
  if (!url || !isHTTP || url.search || url.hash || url.username || url.password) {
    const shown = /[@?]/.test(written) ? "a URL with credentials or a query" : JSON.stringify(written)
    throw new TypeError(`${shown} is not a valid node URL; expected https://HOST or http://HOST:PORT`)
  }
  const rest = `//${url.host}${url.pathname.replace(/\/+$/, "")}/connect`
  return { http: http + rest, socket: http.replace("http", "ws") + rest }
}

/**
 * The nodes that `createClient` was given; without any, the page's own host, or a node on this machine.
 * @param {string | URL | readonly (string | URL)[] | undefined} nodes
 */
export function nodeURLs(nodes) {
  const own = globalThis.location?.origin
  const list = nodes === undefined ? [own && own !== "null" ? own : "http://127.0.0.1:7420"] : [nodes].flat()
  if (list.length === 0) throw new TypeError("specify at least one node: https://HOST or http://HOST:PORT")
  const unique = new Map(list.map(nodeURL).map(url => [url.socket, url]))
  return [...unique.values()]
}

const actorPath = /^(\/?v2\/actors\/[^/]+)\/([^?#]*)(.*)$/
/** The escapes of control characters, of the space, and of `#%+,/;?\`. */
const atRisk = /%([01].|2[035BCF]|3[BF]|5C|7F)/

/** Whether normalizing a path removes the segment. @param {string} segment @returns {boolean} */
const isRemovable = segment => ["", ".", ".."].includes(segment)

/**
 * Returns the form of a percent-encoded path that no proxy or browser can turn into another actor's path.
 * A path that is already safe is unchanged.
 * @param {string} path
 * @returns {string}
 */
export function escapedPath(path) {
  const parts = actorPath.exec(path)
  if (!parts) return path
  const [, root, rest, query] = parts
  const segments = rest.split("/")
  if (!segments.some(isRemovable) && !atRisk.test(rest)) return path
  const encoded = segments.map(segment => segment.replaceAll("~", "%7E").replaceAll(".", "%2E"))
  const escaped = encoded.map(segment => segment.replaceAll("%", "~") || "~")
  return `${root}/~/escaped/${escaped.join("/")}${query}`
}
