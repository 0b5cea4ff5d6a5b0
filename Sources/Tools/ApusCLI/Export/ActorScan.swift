import ApusBackup
import ApusBase
import ApusProtocol
import ApusTransport

/// Reads each selected actor, shows progress, and continues after an actor's error.
///
/// `requireComplete` returns only if every matching actor was read, or was deleted in the meantime (A401).
final class ActorScan {
    private static let progressInterval: Duration = .seconds(2)
    /// The number of failed actors that the final message repeats.
    private static let namedFailuresMax: Int = 20
    /// The errors that every other actor would have too.
    private static let generalErrors: [ActorError.Code] = [
        .routeNotFound, .methodNotAllowed, .unauthenticated,
    ]

    private let source: any ActorSource
    private let filter: ActorFilter
    private(set) var readCount: Int = 0
    private var failureCount: Int = 0
    private var firstFailures: [ActorAddress] = []
    private var gaps: [String] = []

    init(of source: any ActorSource, matching filter: ActorFilter) {
        self.source = source
        self.filter = filter
    }

    /// Calls `read` for a few actors at once, and passes the results to `accept` in order.
    /// - Parameters:
    ///   - subAgents: The actors to read instead of those that match the filter.
    ///   - accept: Returns a reason if the result counts as a failure of the actor.
    func run<Value: Sendable>(
        subAgents: Set<ActorAddress>? = nil, fields: Set<String>,
        read: @escaping @Sendable (any SelectedActor) async throws -> Value,
        accept: (ActorAddress, Value) throws -> String?
    ) async throws {
        var nextProgress: ContinuousClock.Instant = .now + Self.progressInterval
        func process(_ actors: [any SelectedActor]) async throws {
            let results: [Result<Value, any Error>] = try await Self.read(actors, with: read)
            for (actor, result) in zip(actors, results) {
                switch result {
                case .success(let value): record(failure: try accept(actor.address, value), of: actor.address)
                case .failure(OperatorFailure.refused(let error)) where error.is(.actorNotFound): continue
                case .failure(let error): record(failure: Self.message(of: error), of: actor.address)
                }
            }
            guard ContinuousClock.now >= nextProgress else { return }
            Console.printError("read \(readCount) actors so far")
            nextProgress = .now + Self.progressInterval
        }
        let found: [String] =
            if let subAgents {
                try await source.forEachBatch(ofSubAgents: subAgents, fields: fields, process)
            } else {
                try await source.forEachBatch(matching: filter, fields: fields, process)
            }
        let known: Set<String> = Set(gaps)
        gaps += found.filter { !known.contains($0) }
    }

    /// Passes the actors to `examine` until it returns false. They do not count as read.
    func survey(_ examine: ([any SelectedActor]) async throws -> Bool) async throws {
        struct Finished: Error {}
        do {
            _ = try await source.forEachBatch(matching: filter, fields: ["key"]) { actors in
                guard try await examine(actors) else { throw Finished() }
            }
        } catch is Finished {
            return
        }
    }

    /// Reads a few actors at once. It throws only an error that every other actor would have too.
    static func read<Value: Sendable>(
        _ actors: [any SelectedActor],
        with read: @escaping @Sendable (any SelectedActor) async throws -> Value
    ) async throws -> [Result<Value, any Error>] {
        try await actors.mapConcurrently { actor in
            do {
                return .success(try await read(actor))
            } catch let error where !endsScan(error) {
                return .failure(error)
            }
        }
    }

    /// The reasons why the result is incomplete.
    var omissions: [String] {
        guard failureCount > 0 else { return gaps }
        let otherCount: Int = failureCount - firstFailures.count
        let names: String = firstFailures.map(\.description).joined(separator: ", ")
        let rest: String = otherCount > 0 ? " and the \(otherCount) others above" : ""
        return gaps + ["cannot read \(names)\(rest)"]
    }

    func requireComplete() throws(OperatorFailure) {
        guard omissions.isEmpty else {
            throw .ended((["the result is incomplete:"] + omissions).joined(separator: "\n  "))
        }
    }

    private func record(failure reason: String?, of address: ActorAddress) {
        guard let reason else {
            readCount += 1
            return
        }
        Console.printError("error: \(address): \(Phrases.oneLine(reason))")
        failureCount += 1
        if firstFailures.count < Self.namedFailuresMax { firstFailures.append(address) }
    }

    private static func message(of error: any Error) -> String {
        (error as? ActorError)?.message ?? "\(error)"
    }

    private static func endsScan(_ error: any Error) -> Bool {
        switch error as? OperatorFailure {
        case .unreachable, .tls, .foreign: true
        case .refused(let cause): generalErrors.contains { cause.is($0) }
        case .ended, nil: error is CancellationError
        }
    }
}
