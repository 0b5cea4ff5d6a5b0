/** Promises, JSON and React look for these properties. */
const reserved = new Set(["then", "toJSON"])

/**
 * Exposes an actor's actions as methods, such as `order.getState()`. Several arguments are sent as an array.
 *
 * A built-in method, such as `history` or `send`, hides an action of the same name. `order.actions.history()`
 * always calls the action.
 * @template {import("../actor.js").Actor} Target
 * @param {Target} actor
 * @returns {Target & import("../../types/react.js").Actions<any>}
 */
export function withActions(actor) {
  const methods = new Map()
  /** @param {string | symbol} name */
  const method = name => {
    if (typeof name !== "string" || reserved.has(name) || !/^[A-Za-z_]\w*$/.test(name)) return undefined
    if (!methods.has(name)) {
      methods.set(name, (...input) => actor.call(name, input.length > 1 ? input : input[0]))
    }
    return methods.get(name)
  }
  const actions = new Proxy({}, { get: (_, name) => method(name) })
  return /** @type {any} */ (new Proxy(actor, {
    get(target, name) {
      if (name === "actions") return actions
      if (!(name in target)) return method(name)
      const own = Reflect.get(target, name, target)
      return typeof own === "function" && name !== "constructor" ? own.bind(target) : own
    },
  }))
}
