import { h } from "./dom.js"
import { count, duration, several } from "./words.js"

/**
 * @typedef {object} Task
 * @property {string} name
 * @property {number} waiting
 * @property {number} running
 * @property {number} oldestWaitSeconds
 * @property {number} slots
 * @property {{ name: string, slots: number, running: number }[]} workers
 */

const tasksMax = 100
const workersMax = 3
export const tasksPath = `tasks?limit=${tasksMax}`

/** Whether steps wait for a task that has no worker, or only draining ones. @param {Task} task */
const lacksWorkers = task => task.waiting > 0 && task.slots === 0

/**
 * The table of remote tasks on the home page.
 * @param {{ tasks: Task[], more: boolean } | undefined} response
 */
export function taskList(response) {
  if (!response?.tasks.length) return undefined
  const headings = ["Task", "Waiting", "Oldest wait", "Running", "Workers"]
  return h("section.card", { key: "tasks", "aria-labelledby": "tasks" },
    h("h2", { id: "tasks" }, "Remote tasks"),
    h("table.list.tasks",
      h("thead", h("tr", headings.map(heading => h("th", { scope: "col" }, heading)))),
      h("tbody", response.tasks.map(row))),
    response.more && h("p.notice", `These are the first ${tasksMax} tasks. Run apus tasks to list all.`))
}

/** @param {Task} task */
function row(task) {
  const { name, waiting, running, oldestWaitSeconds, slots, workers } = task
  const names = workers.slice(0, workersMax).map(worker => worker.name).join(", ")
  return h("tr", { key: name },
    h("td", h("b", name)),
    h("td.runs", several(waiting, "step")),
    h("td.time", waiting > 0 && duration(1_000 * oldestWaitSeconds)),
    h("td.runs", `${count(running)} of ${several(slots, "slot")}`),
    h("td.cause", lacksWorkers(task) ? h("span.badge.stuck", "No worker") : several(workers.length, "worker"),
      names && h("div.message", names, workers.length > workersMax && " and others")))
}
