import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// Selects the operations that `apus runs show` prints.
struct HistoryFilter: Sendable {
    /// The statuses as the table shows them. `ready` is a rollback that has not started.
    static let statusNames: [String] = [
        "running", "retrying", "sleeping", "waiting", "ready", "completed", "failed", "timedOut", "cancelled",
        "inDoubt",
    ]

    private var text: String?
    private var statuses: Set<String> = []

    init() {}

    /// - Parameter statuses: Status names in any letter case. An element can be a comma-separated list.
    init(text: String?, statuses: [String]) throws {
        guard text?.isEmpty != true else {
            throw ValidationError("--search: expected text that is not empty")
        }
        self.text = text?.lowercased()
        for word in statuses.flatMap({ $0.split(separator: ",", omittingEmptySubsequences: false) }) {
            let typed: String = word.trimmingCharacters(in: .whitespaces)
            guard let name = Self.statusNames.first(where: { $0.lowercased() == typed.lowercased() }) else {
                let names: String = Self.statusNames.joined(separator: ", ")
                throw ValidationError("--status: unknown status \"\(typed)\"; expected one of: \(names)")
            }
            self.statuses.insert(name)
        }
    }

    var selectsAll: Bool { text == nil && statuses.isEmpty }

    func matches(_ entry: EntryDocument) -> Bool {
        guard statuses.isEmpty || statuses.contains(entry.displayedStatus) else { return false }
        guard let text else { return true }
        return Self.texts(of: entry).contains { $0.lowercased().contains(text) }
    }

    private static func texts(of entry: EntryDocument) -> [String] {
        var texts: [String?] = [entry.path, entry.to, entry.task, entry.worker, entry.idempotencyKey]
        if entry.kind == "rollback" { texts += ["rollback", "undo"] }
        var values: [JSONValue?] = [entry.input, entry.value]
        var failures: [FailureDocument?] = [entry.failure]
        for failure in entry.failures ?? [] { failures.append(failure) }
        for line in entry.log ?? [] { texts.append(line.message) }
        for message in entry.messages ?? [] {
            texts.append(message.queue)
            values.append(message.body)
        }
        for branch in entry.branches ?? [] {
            values.append(branch.value)
            failures.append(branch.failure)
        }
        for case let failure? in failures {
            texts += ["\(failure.type): \(failure.message)", failure.description]
        }
        for case let value? in values where value != .null { texts.append(value.string ?? value.description) }
        return texts.compactMap { $0 }
    }
}

extension EntryDocument {
    /// The status, with `ready` instead of `due` for a rollback, which runs only if it is needed.
    var displayedStatus: String { kind == "rollback" && status == "due" ? "ready" : status }
}
