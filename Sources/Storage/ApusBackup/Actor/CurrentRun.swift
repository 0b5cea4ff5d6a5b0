import ApusActorCore
import ApusBase
import ApusWorkflowCore
import Foundation

/// The run that a restore would replace, decoded from the response to `ReadSavedRun`. Unlike an image, it can
/// be read without parking the actor. Items that cannot be decoded are skipped.
package struct CurrentRun: Decodable, Sendable {
    private let id: UInt64
    private let run: Data?
    private let history: [Data]
    /// The oldest messages of each queue. Nodes of early releases omit them.
    private let messages: [Data]?

    /// The actor's ID, which changes when the actor is deleted and created again.
    package var actorID: ActorID { ActorID(rawValue: id) }
    package var record: RunRecord? { run.flatMap { try? RunRecord.decode(Array($0)) } }
    var entries: [HistoryEntry] { history.compactMap { try? HistoryEntry.decode(Array($0)) } }
    /// Whether the run record and all history entries can be decoded.
    var isReadable: Bool { (run == nil || record != nil) && entries.count == history.count }
    var queuedMessages: [QueuedMessage] {
        (messages ?? []).compactMap { try? QueuedMessage.decode(Array($0)) }
    }
}

extension RunRecord {
    /// The most recent restore or undo, unless later commands have displaced it from the record.
    package var lastRestore: CommandRecord? { recentCommands.last { $0.command == "restore" } }
}
