import { Actor, complaint } from "../actor.js"

/**
 * What one component has of an actor. Its subscriptions end with the component, or when the component turns
 * to another actor, so that effects need not take them back; a component that is mounted again has them anew.
 */
export class ActorConnection extends Actor {
  /** @type {Set<{ begin: () => void, end: () => void }>} */
  #subscriptions = new Set()
  #isOpen = false
  #address
  #actors

  /**
   * @param {import("../address.js").Address} address
   * @param {import("./shared-actors.js").SharedActors} actors
   */
  constructor(address, actors) {
    super(address, actors.client)
    this.#address = address
    this.#actors = actors
  }

  /**
   * Calls `handler` with each event of that name, as long as the component is there.
   * @param {string} event
   * @param {(payload: any) => void} handler
   * @param {import("../../types/index.js").ListenerOptions} options
   * @returns {() => void} ends that
   */
  on(event, handler, { subscribed = () => {}, interrupted, failed = complaint(this, event) } = {}) {
    let stop = () => {}
    const subscription = {
      begin: () => {
        const settled = this.#actors.expect(this.#address)
        const end = super.on(event, handler, {
          subscribed: how => {
            settled()
            return subscribed(how)
          },
          interrupted,
          failed: error => { settled(); failed(error) },
        })
        stop = () => { settled(); end() }
      },
      end: () => stop(),
    }
    this.#subscriptions.add(subscription)
    if (this.#isOpen) subscription.begin()
    return () => {
      this.#subscriptions.delete(subscription)
      stop()
    }
  }

  /**
   * Calls `handler` with the next event of that name only.
   * @param {string} event
   * @param {(payload: any) => void} handler
   * @returns {() => void} ends that
   */
  once(event, handler) {
    const end = this.on(event, payload => {
      end()
      handler(payload)
    })
    return end
  }

  /** The component is there. What its children have asked for before begins now. */
  open() {
    this.#isOpen = true
    for (const subscription of this.#subscriptions) subscription.begin()
  }

  /** The component has gone, or has turned to another actor. */
  close() {
    this.#isOpen = false
    for (const subscription of this.#subscriptions) subscription.end()
    this.#subscriptions.clear()
  }
}
