import ApusBase
import ApusProtocol

@testable import ApusExecutor
@testable import ApusRuntime

/// Keeps an actor in slow turns, as steady callers of a slow action would. Its shard continues meanwhile.
struct SlowTurns {
    private static let duration: Duration = .milliseconds(2)
    /// The number of turns that follow the response, while the command's replay proceeds.
    private static let trailingCount: Int = 3

    private let address: ActorAddress
    private let shards: [Shard]

    /// Returns nil unless the path belongs to a management command for one actor.
    init?(forCommandAt path: String, in deployment: Deployment) {
        let parts: [Substring] = Array(path.split(separator: "/").drop { $0 == "v2" })
        guard parts.count == 4, parts[0] == "actors", Steering.names.contains(String(parts[3])),
            let address = ActorAddress(path: "\(parts[1])/\(parts[2])")
        else { return nil }
        self.address = address
        shards = deployment.hosts.map { $0.shard(of: address).0 }
    }

    func during<Value>(_ body: () async throws -> Value) async throws -> Value {
        let callers: [Task<Void, Never>] = shards.map { shard in
            Task { [address] in await Self.occupy(address, on: shard) }
        }
        let result: Result<Value, any Error>
        do {
            result = .success(try await body())
        } catch {
            result = .failure(error)
        }
        try? await Task.sleep(for: Self.duration * Self.trailingCount)
        for caller in callers {
            caller.cancel()
            await caller.value
        }
        return try result.get()
    }

    private static func occupy(_ address: ActorAddress, on shard: Shard) async {
        var current: LiveActor?
        while !Task.isCancelled {
            current = await replaceTurn(of: current, at: address, on: shard)
            try? await Task.sleep(for: duration)
        }
        await shard.executor.run { [current] in current?.endTurnWithoutThread {} }
    }

    /// Ends a turn, lets one waiting request run, and begins the next turn before that request's tasks.
    private static func replaceTurn(
        of previous: LiveActor?, at address: ActorAddress, on shard: Shard
    ) async -> LiveActor? {
        await withCheckedContinuation { continuation in
            let begin: @Sendable () -> Void = {
                guard let actor = shard.partition(of: address)?.actors[address], actor.isAwake,
                    !actor.isInTurn
                else { return continuation.resume(returning: nil) }
                actor.beginTurnWithoutThread(.action("slow"))
                continuation.resume(returning: actor)
            }
            shard.executor.post {
                previous?.endTurnWithoutThread {}
                // The first job after a turn unblocks the requests, and the second performs one.
                shard.executor.post { shard.executor.post(begin) }
            }
        }
    }
}
