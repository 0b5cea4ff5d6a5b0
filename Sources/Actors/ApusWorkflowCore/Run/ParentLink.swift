import ApusBase

/// Identifies the `start` operation that began a child run. The child stores it.
package struct ParentLink: Hashable, Sendable {
    /// A hash of the parent actor's identity. It does not change with a rewind or a restart.
    package var actorHash: UInt64
    /// A hash of the operation's path.
    package var operationHash: UInt64
    /// A hash of the run's identity and the operation's path. It changes after a rewind or a restart.
    package var executionHash: UInt64

    /// Creates a link to the `start` operation at `path`.
    /// - Parameters:
    ///   - actor: The bytes that identify the parent actor.
    ///   - run: The bytes that identify the current execution of the parent's run.
    package init(actor: [UInt8], run: [UInt8], path: HistoryPath) {
        self.actorHash = Self.hash(actor: actor)
        operationHash = StableNames.seed(run: [], path: path, count: 0)
        executionHash = StableNames.seed(run: run, path: path, count: 0)
    }

    /// Returns the `actorHash` in the links of an actor's children.
    package static func hash(actor: [UInt8]) -> UInt64 { XXH64.hash(actor) }

    /// Whether this is the same operation as `earlier`, executed again after a rewind or a restart.
    package func repeats(_ earlier: ParentLink) -> Bool {
        isSameOperation(as: earlier) && executionHash != earlier.executionHash
    }

    package func isSameOperation(as other: ParentLink) -> Bool {
        actorHash == other.actorHash && operationHash == other.operationHash
    }

    func write(to writer: inout ByteWriter) {
        for hash in [actorHash, operationHash, executionHash] {
            writer.fixed(hash)
        }
    }

    init(from reader: inout ByteReader) throws(WireError) {
        actorHash = try reader.fixed()
        operationHash = try reader.fixed()
        executionHash = try reader.fixed()
    }
}

/// A request from a parent run to start or cancel a child run. The receiver compares `parent` with the
/// child's stored `ParentLink` to detect duplicates and unrelated runs.
package struct ChildCall: Hashable, Sendable {
    /// The action name under which the call is sent.
    package static let action = "apus:child"
    package static let version: UInt8 = 1

    private enum RequestTag {
        static let start: UInt8 = 0
        static let cancel: UInt8 = 1
        static let startReversible: UInt8 = 2
        static let rollBack: UInt8 = 3
        static let close: UInt8 = 4
        static let startAfterReversibleWork: UInt8 = 5
    }

    package enum Request: Hashable, Sendable {
        /// Creates the child, or restarts it if an earlier execution of the same operation created it.
        case start(input: [UInt8])
        /// Cancels and rolls back the child run, but only if this parent started it. From format version 10,
        /// it responds when the child has ended and owes nothing.
        case cancel
        /// Like `start`, but also restarts a child of this parent that has been rolled back. `abandons`
        /// repeats work whose rollback the child owes.
        case startReversible(input: [UInt8], abandons: Bool)
        /// Rolls back the child run even if it has ended, and responds when that is done.
        case rollBack
        /// Closes the child run if it has failed or was cancelled.
        case close
        /// Like `start`, from a parent that can still reverse earlier work, or is in a deadline or a race.
        /// Requires format version 11.
        case startAfterReversibleWork(input: [UInt8])

        /// The child's input, or nil if the request does not start it.
        package var input: [UInt8]? {
            switch self {
            case .start(let input), .startReversible(let input, _), .startAfterReversibleWork(let input):
                input
            case .cancel, .rollBack, .close: nil
            }
        }

        /// Whether the parent can reverse work that precedes the child's steps (W320).
        package var leavesWorkReversible: Bool {
            switch self {
            case .startReversible, .startAfterReversibleWork: true
            case .start, .cancel, .rollBack, .close: false
            }
        }
    }

    package var parent: ParentLink
    package var request: Request

    package init(_ request: Request, from parent: ParentLink) {
        self.parent = parent
        self.request = request
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version)
        parent.write(to: &writer)
        switch request {
        case .start(let input):
            writer.byte(RequestTag.start)
            writer.blob(input)
        case .cancel: writer.byte(RequestTag.cancel)
        case .startReversible(let input, let abandons):
            writer.byte(RequestTag.startReversible)
            writer.blob(input)
            writer.bool(abandons)
        case .rollBack: writer.byte(RequestTag.rollBack)
        case .close: writer.byte(RequestTag.close)
        case .startAfterReversibleWork(let input):
            writer.byte(RequestTag.startAfterReversibleWork)
            writer.blob(input)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ChildCall {
        var reader = ByteReader(bytes)
        try reader.checkVersion(of: "child call", newest: Self.version)
        let parent = try ParentLink(from: &reader)
        let request: Request
        switch try reader.byte() {
        case RequestTag.start: request = .start(input: try reader.blob())
        case RequestTag.cancel: request = .cancel
        case RequestTag.startReversible:
            request = .startReversible(input: try reader.blob(), abandons: try reader.bool())
        case RequestTag.rollBack: request = .rollBack
        case RequestTag.close: request = .close
        case RequestTag.startAfterReversibleWork:
            request = .startAfterReversibleWork(input: try reader.blob())
        case let tag: throw .unknown(what: "child request", value: UInt64(tag))
        }
        try reader.finish()
        return ChildCall(request, from: parent)
    }
}

extension RunLineage {
    /// The lineage that names the actor in a `ParentLink`, so that a child recognizes its parent after a
    /// restart.
    package var withoutRestarts: RunLineage {
        var lineage = RunLineage()
        lineage.origin = origin
        return lineage
    }
}
