import ApusBase
import ApusProtocol
import ArgumentParser

struct TasksCommand: NodeCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "tasks", abstract: "Show the backlog, oldest wait and workers of remote tasks.")

    @OptionGroup var common: CommonOptions

    @Argument(help: "A task whose workers to list. Omit it to list all tasks that have steps or workers.")
    var name: String?

    func run(on node: NodeConnection) async throws {
        func get<Document: WireDocument>(_ request: AdminRequest<Document>) async throws -> Document {
            let (document, bytes) = try await node.fetchWithRetries(request)
            if common.json { Console.print(json: bytes) }
            return document
        }
        var tasks: [TaskDocument] = []
        if let name { tasks = [try await get(LimitAPI.showTask.request(with: ["name": name]))] }
        while name == nil {
            let page = try await get(LimitAPI.listTasks.request(with: ["after": tasks.last?.name ?? ""]))
            tasks += page.tasks
            if !page.more || page.tasks.isEmpty { break }
        }
        if !common.json { Console.print(TaskDocument.table(of: tasks, listsWorkers: name != nil)) }
    }
}

extension TaskDocument {
    package static func table(of tasks: [TaskDocument], listsWorkers: Bool) -> [String] {
        guard !tasks.isEmpty else { return ["no task has steps or workers"] }
        var table: TextTable = TextTable(
            "TASK", "WAITING", "OLDEST WAIT", "RUNNING", "SLOTS", "WORKERS",
            right: ["WAITING", "OLDEST WAIT", "RUNNING", "SLOTS", "WORKERS"])
        var workers: TextTable = TextTable("WORKER", "RUNNING", "SLOTS", right: ["RUNNING", "SLOTS"])
        var warnings: [String] = []
        for task in tasks {
            for worker in task.workers {
                guard let count = worker.consecutiveFailures else { continue }
                warnings.append(
                    "worker \(worker.name) has failed its last \(count) jobs of task \(task.name)")
            }
            table.add([
                task.name, "\(task.waiting)",
                task.waiting > 0 ? Phrases.duration(task.oldestWaitSeconds) : "-",
                "\(task.running)", "\(task.slots)", task.workers.isEmpty ? "none" : "\(task.workers.count)",
            ])
            for worker in task.workers where listsWorkers {
                workers.add([worker.name, "\(worker.running)", "\(worker.slots)"])
            }
        }
        var lines: [String] = table.lines(.automatic)
        if !workers.isEmpty { lines += [""] + workers.lines(.automatic) }
        if !warnings.isEmpty { lines += [""] + warnings }
        return lines
    }
}
