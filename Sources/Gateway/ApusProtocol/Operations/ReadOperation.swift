import ApusBase

/// An operation that reads an actor without waking it. The conforming type's stored properties are the
/// operation's input.
///
/// To implement the operation, also conform the type to `ActorReader`.
package protocol ReadOperation: Encodable, Sendable {
    associatedtype Output: Codable & Sendable
    static var definition: OperationDefinition { get }
}

/// Reads the history that the run had before its last restart.
package struct ReadPreviousHistory: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "previous-history", "GET /history?run=previous", "Read the history before the last restart"
    ) { _ in .read(Self()) }

    package typealias Output = HistoryDocument
    package init() {}
}

/// Exports the run in its stored form, for a replay check.
package struct ReadSavedRun: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "saved-run", "GET /history?form=stored", "Export the run for a replay check", reply: .verbatim
    ) { _ in .read(Self()) }

    package typealias Output = JSONValue
    package init() {}
}

package struct ListFirings: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "firings", "GET /history?of=schedules", "List the last 100 schedule firings"
    ) { _ in .read(Self()) }

    package struct Output: WireDocument {
        package var kind: String = ""
        package var key: [String] = []
        package var firings: [Firing] = []
        package init() {}
    }

    package struct Firing: WireDocument {
        package var number: UInt64 = 0
        package var schedule: String = ""
        package var action: String = ""
        package var due: Instant = .zero
        package var startedAt: Instant = .zero
        package var endedAt: Instant?
        package var status: String = ""
        package var value: JSONValue?
        package var reason: String?
        package init() {}
    }

    package init() {}
}

package struct ListQueues: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "queues", "GET /queues", "List the queues"
    ) { _ in .read(Self()) }

    package struct Output: WireDocument {
        package var queues: [Queue] = []
        package init() {}
    }

    package struct Queue: WireDocument {
        package var name: String = ""
        package var count: Int = 0
        /// The approximate size of the messages.
        package var bytes: Int?
        /// The earliest time at which a message became or becomes available.
        package var oldestAvailableAt: Instant?
        package var capacity: Int?
        package var deadLetter: String?
        /// The declared queues whose dead letters this queue receives.
        package var deadLettersOf: [String]?
        package init() {}
    }

    package init() {}
}

package struct ListStreams: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "streams", "GET /streams", "List the durable streams"
    ) { _ in .read(Self()) }

    package struct Output: WireDocument {
        package var streams: [Stream] = []
        package init() {}
    }

    package struct Stream: WireDocument {
        package var name: String = ""
        package var status: String = ""
        package var events: UInt64 = 0
        package var endedAt: Instant?
        package var expiresAt: Instant?
        package init() {}
    }

    package init() {}
}

package struct ListMessages: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "messages", "GET /queues/{queue}", "List the messages in a queue",
        example: #"{"queue":"orders","after":0,"limit":100}"#
    ) {
        let queue = try $0.name("queue", of: "one of the actor's queues")
        let after = try $0.integer("after") ?? 0
        let limit = try $0.integer("limit", in: 1...1_000) ?? 100
        return .read(Self(queue: queue, after: after, limit: Int(limit)))
    }

    package struct Output: WireDocument {
        package var messages: [Message] = []
        package var more: Bool = false
        package init() {}
    }

    package struct Message: WireDocument {
        package var id: UInt64 = 0
        package var body: JSONValue?
        package var enqueuedAt: Instant = .zero
        package var availableAt: Instant?
        package var priority: UInt8 = 0
        package var delivery: UInt64 = 0
        package var sender: String?
        /// The rollbacks that an earlier delivery owes, without their inputs and results.
        package var owes: [ListOwedRollbacks.Rollback]?
        package var failure: Failure?
        package init() {}
    }

    /// Why a message became a dead letter.
    package struct Failure: WireDocument {
        package var error: FailureDocument = FailureDocument()
        /// The path and the attempts of the step that threw the error.
        package var step: String?
        package var attempts: UInt64?
        package var deliveries: UInt64 = 0
        /// The author and the reason of the command that skipped the message.
        package var decision: String?
        package init() {}
    }

    package let queue: String
    package let after: UInt64
    package let limit: Int

    package init(queue: String, after: UInt64 = 0, limit: Int = 100) {
        self.queue = queue
        self.after = after
        self.limit = limit
    }
}
