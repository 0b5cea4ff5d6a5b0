/** How the client behaves; times in milliseconds. Tests shorten some. */
export const settings = {
  /** How long a call may take that does not say. */
  timeout: 60_000,
  /** Requests that wait for their replies. */
  requestsMax: 10_000,
  /** Messages whose completion is waited for at nodes; more wait here. */
  waitsMax: 900,
  /** The most values of one stream that the client buffers. */
  streamWindow: 64,
  /** Connections at a time. What belongs to further nodes is passed on by these. */
  connectionsMax: 16,
  /** How long a connection beside the last one stays without work. */
  idle: 60_000,
  /** How long it may take until a node says welcome. */
  connect: 10_000,
  /** While nothing is connected, another node is tried after that long. */
  stagger: 500,
  /**
   * A silent connection is asked for a word after this long, and given up after as long again. Proxies cut
   * quiet ones after 60 s.
   */
  heartbeat: 25_000,
  /** The same if the client has another node to go to. */
  impatience: 10_000,
  /** The same while a request waits for its reply. A node shows the progress of large transfers. */
  progress: 4_000,
  /** The same if there is another node to go to, and after the machine may have slept. */
  probe: 2_000,
  /** How long a connection may be lost before people hear of it. */
  notice: 2_000,
  /** Between attempts at one address. */
  backoff: /** @type {[number, number]} */ ([250, 30_000]),
  /**
   * The longest such pause while the client has a worker. A node that returns restarts the timeouts and
   * leases of its jobs, and they must not end before the worker has reconnected.
   */
  workerBackoffMax: 1_000,
  /** The longest pause for an address that a map tells and that nobody has reached from here. */
  unreachable: 600_000,
  /**
   * Until a refused page looks whether it is still refused, if it cannot know that it was the node who spoke.
   */
  denial: 60_000,
  /**
   * How long an open stream, a wait or a watched search continues while all tokens are rejected. These have
   * no status, so only an error can show that they are no longer current.
   */
  tokenGrace: 60_000,
  /** The pause before a chat repeats a subscription that a node has rejected. */
  resubscribe: 10_000,
  /** Before a request is said again that nobody could take. */
  patience: /** @type {[number, number]} */ ([50, 1_000]),
  /** How often a request is sent on to another owner before it is put off. */
  redirectsMax: 4,
  /** How often a change is asked for again because its node went away under it: it may be what ends them. */
  lossesMax: 5,
  /** How long a node may keep back its answer to a question for the map. */
  mapWait: 25_000,
  /** Between two such questions that brought nothing new. */
  mapPause: 1_000,
  /**
   * A request that has waited this long may be at a node that is silent or cut off. Such a node cannot report
   * its own failover, so the client then watches the map at `watchersMax` nodes.
   */
  slowAfter: 500,
  watchersMax: 3,
}

/** @typedef {typeof settings} Settings */

/**
 * Option names that other libraries use. Ignoring one would drop a delay, a time limit or a preview.
 * @type {Record<string, string>}
 */
const corrections = {
  timeout: "timeoutMs", delay: "delayMs", dryRun: "preview", deduplicationKey: "dedupKey",
}

/**
 * @param {object} [options]
 * @param {Record<string, string>} mistakes the correct name for each mistaken name
 * @throws {TypeError} for a mistaken name without the correct one, or a time that is not in milliseconds
 */
export function checkOptions(options, mistakes = corrections) {
  const given = new Map(Object.entries(options ?? {}).filter(([, value]) => value !== undefined))
  for (const [name, value] of given) {
    const intended = Object.hasOwn(mistakes, name) ? mistakes[name] : undefined
    if (intended && !given.has(intended) && value !== false && value !== null) {
      throw new TypeError(`unknown option ${name}; did you mean ${intended}?`)
    }
    if ((name === "timeoutMs" || name === "intervalMs") && !(typeof value === "number" && value >= 0)) {
      throw new TypeError(`${name} must be a non-negative number or Infinity`)
    }
  }
}

/**
 * Separates the limits of a management request from its other options. The node receives all of those, and
 * rejects a condition or a preview that it cannot follow.
 * @param {Record<string, any>} options
 * @returns {{ limits: { timeoutMs?: number, signal?: AbortSignal }, members: Record<string, unknown> }}
 */
export function splitOptions(options) {
  checkOptions(options)
  const { timeoutMs, signal, ...members } = options
  if (members.dryRun === members.preview) delete members.dryRun
  return { limits: { timeoutMs, signal }, members }
}
