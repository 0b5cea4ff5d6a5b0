import { createHmac, randomBytes, randomUUID } from "node:crypto"
import { setTimeout as pause } from "node:timers/promises"

/** A mock mail provider. Its records are outside the cluster, so they reveal lost and duplicated mail. */
export class MailProvider {
  secret = randomBytes(32).toString("hex")
  /** The number of acknowledged mails for each ticket. @type {Map<string, number>} */
  acknowledged = new Map()
  /** The replies that reached customers, by idempotency key. @type {Map<string, object>} */
  delivered = new Map()
  #nextTicket = 1041
  #cluster

  /** @param {import("./cluster.js").Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster
  }

  /**
   * Posts a customer's mail to the webhook, and retries after temporary failures.
   * @param {import("./samples.js").Mail & { tenant: string, ticket?: string }} mail
   * @returns {Promise<string>} the ticket's number
   */
  async receive(mail) {
    const ticket = mail.ticket ?? String(this.#nextTicket++)
    const body = { isUrgent: false, files: [], ...mail, ticket, id: randomUUID() }
    const headers = { "x-signature": createHmac("sha256", this.secret).update(JSON.stringify(body)).digest("hex") }
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#cluster.request("/webhooks/ticket/mail", { body, headers })
        break
      } catch (error) {
        if (attempt === 100 || error.status <= 500 && error.status !== 429) throw error
        await pause(200)
      }
    }
    const key = `${mail.tenant},${ticket}`
    this.acknowledged.set(key, (this.acknowledged.get(key) ?? 0) + 1)
    return ticket
  }

  /** @param {{ to: string }} reply @param {string} idempotencyKey */
  send(reply, idempotencyKey) {
    if (reply.to.endsWith(".invalid")) throw Object.assign(new Error("unknown recipient"), { status: 422 })
    this.delivered.set(idempotencyKey, reply)
  }

  /**
   * Compares the provider's records with the thread of each ticket.
   * @returns {Promise<Record<string, number | boolean>>}
   */
  async audit() {
    const report = { acknowledged: 0, stored: 0, approved: 0, delivered: this.delivered.size, matches: true }
    await Promise.all([...this.acknowledged].map(async ([key, count]) => {
      const { output } = await this.#cluster.request(`/v2/actors/ticket/${key}/actions/thread`, { body: null })
      const stored = output.filter(entry => !entry.isReply).length
      report.acknowledged += count
      report.stored += stored
      report.approved += output.filter(entry => entry.isReply && entry.delivery !== "rejected").length
      report.matches &&= stored === count
    }))
    return { ...report, matches: report.matches && report.approved === report.delivered }
  }
}
