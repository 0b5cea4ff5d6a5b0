import { Client } from "./client.js"

export { ApusError } from "./errors.js"
export { Decimal } from "./json.js"
export { RetryAfter, Unretryable } from "./lease.js"
export { Slots } from "./slots.js"

/**
 * Makes a client; it connects when it is used first. What it takes and gives is described in
 * types/index.d.ts.
 * @type {typeof import("../types/index.js").createClient}
 */
export const createClient = (nodes, options) => new Client(nodes, options)
