import Apus
import ApusProtocol
import ApusTransport
import NIOHTTP1

/// Tests storing blobs from clients, turns and steps. Each blob's name is a number, which determines its
/// content.
struct Blobs: Feature {
    enum Operation: Codable {
        case upload(Int), store(Int), storeAndThrow(Int)
        /// Enqueues a job whose step stores a blob and then calls a mock service, which may fail or hang. The
        /// blob's name is the negated number.
        case export(Int)
        case deleteMultiples(of: Int)
        case download
    }

    private var isUsed: Bool = false
    /// The names of the blobs that clients and turns stored. Blobs that steps stored have negative names.
    private var blobNumbers: Set<Int> = []

    static var targets: [String] { ActorKeys.workers }
    static var closingOperations: [Operation] { [.download] }

    static func randomOperation(_ dice: inout Dice) -> Operation {
        let id = dice.nextID()
        return dice.pick([
            .upload(id), .store(id), .storeAndThrow(id), .export(id), .export(id), .deleteMultiples(of: 2),
            .download,
        ])
    }

    private static func content(_ number: Int) -> String {
        String(repeating: "\(number);", count: number % 5 == 0 ? 400_000 : 10)
    }

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .download: break
        default: isUsed = true
        }
        let path = "/v2\(actor.path)/blobs"
        switch operation {
        case .upload(let number):
            // `check` finds the blob if a partial upload is stored.
            let tail = try await WireExchange(port: actor.deployment.ports[0]).send(
                "PUT subject/\(actor.key)/blobs?name=\(number)", "x", headers: ["Content-Range: bytes 9-9/10"]
            )
            try verify(tail.status == 400, "a partial upload is rejected", "\(tail.status)")
            let response = try await actor.world.send(.POST, "\(path)?name=\(number)", Self.content(number))
            try verify(response.isSuccess != actor.isParked, "a client can upload a blob", "\(response)")
            if response.isSuccess { blobNumbers.insert(number) }
        case .store(let number): if try await actor.call(Self.self, operation) { blobNumbers.insert(number) }
        case .storeAndThrow: _ = try await actor.call(Self.self, operation, expecting: 422)
        case .export: try await actor.enqueue("jobs", Call(Self.self, operation).json)
        case .deleteMultiples(let divisor):
            for (number, id) in try await list(actor) where number > 0 && number % divisor == 0 {
                _ = try await actor.world.send(.DELETE, "\(path)/\(id)")
                blobNumbers.remove(number)
            }
        case .download:
            for (number, id) in try await list(actor) {
                let port = actor.deployment.ports[abs(number) % actor.deployment.ports.count]
                let reply = try await WireExchange(port: port).send("GET subject/\(actor.key)/blobs/\(id)")
                try verify(
                    reply.text == Self.content(number), "every node serves a blob's content",
                    "\(number): \(reply.status)")
            }
        }
    }

    mutating func check(_ actor: TestActor) async throws {
        guard isUsed else { return }
        let found = try await list(actor).map(\.number)
        try verify(
            found.filter { $0 > 0 } == blobNumbers.sorted(), "acknowledged blobs exist once",
            "\(found), expected \(blobNumbers)")
        try verify(
            actor.list(Self.name).allSatisfy(found.contains), "a step's blobs commit with its result",
            "\(found)")
    }

    /// Updates the model after a restore. Restoring one actor adds the backup's blobs, and keeps newer blobs.
    mutating func restore(from backup: Self, _ scope: RestoreScope, _ actor: TestActor) {
        isUsed = isUsed || backup.isUsed
        blobNumbers = scope == .actor ? blobNumbers.union(backup.blobNumbers) : backup.blobNumbers
    }

    private func list(_ actor: TestActor) async throws -> [(number: Int, id: String)] {
        guard isUsed, actor.exists else { return [] }
        let blobs = try await actor.world.get("/v2\(actor.path)/blobs").body["blobs"]?.array ?? []
        return blobs.map { (number: Int($0["name"]?.string ?? "") ?? 0, id: $0["id"]?.string ?? "") }.sorted {
            $0.number < $1.number
        }
    }

    static func runTurn(_ operation: Operation, _ turn: inout Turn<Subject>) throws {
        switch operation {
        case .store(let number), .storeAndThrow(let number):
            _ = turn.blobs.store(content(number).utf8, name: "\(number)")
        default: break
        }
        if case .storeAndThrow = operation { throw ActorError("expected", "the action fails on purpose") }
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .export(let number) = operation else { return 0 }
        try await workflow.step("deliver", timeout: nil) { (attempt: StepAttempt) async throws -> Void in
            _ = try await attempt.blobs.store(Array(content(-number).utf8), name: "\(-number)")
            try await services.call("deliver", number)
        }
        try await workflow.turn("exported") { $0.append(-number, to: name) }
        return number
    }
}
