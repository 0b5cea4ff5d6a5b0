import Apus
import ApusClient
import ApusNode
import Foundation
import Testing

private struct Shelf: Registry {
    struct Counter: DurableActor {
        struct State: DurableState { var count = 0 }
        struct Actions: Declarations {
            let add = Action<Int, Int> { turn, amount in
                turn.state.count += amount
                return turn.state.count
            }
        }
    }
    let counter = Counter()
}

@Suite("Embedded nodes")
struct EmbeddedNodeTests {
    private static func temporaryDirectory() -> String {
        FileManager.default.temporaryDirectory.appendingPathComponent("apus-embedded-\(UUID())").path
    }

    @Test("Two nodes run in one process and keep their data across a restart")
    func twoNodesRunInOneProcess() async throws {
        let folders = [Self.temporaryDirectory(), Self.temporaryDirectory()]
        defer { for folder in folders { try? FileManager.default.removeItem(atPath: folder) } }
        for total in [1, 2] {
            var nodes: [EmbeddedNode] = []
            for folder in folders {
                nodes.append(try await ApusNode.start(Shelf(), .init(data: folder, port: 0)))
            }
            for (number, node) in nodes.enumerated() {
                let client = try Client(Shelf.self, node: node.address)
                #expect(try await client.counter("a").add(number + 1) == total * (number + 1))
                await client.close()
            }
            for node in nodes { try await node.stop() }
            // Stopping again has no effect.
            try await nodes[0].stop()
        }
    }

    @Test("A node stops gracefully when its task is cancelled")
    func cancellationStopsNodeGracefully() async throws {
        let folder = Self.temporaryDirectory()
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let node = try await ApusNode.start(Shelf(), .init(data: folder, port: 0))
        let serving = Task { try await node.run() }
        let client = try Client(Shelf.self, node: node.address)
        #expect(try await client.counter("a").add(1) == 1)
        await client.close()
        serving.cancel()
        try await serving.value
        let next = try await ApusNode.start(Shelf(), .init(data: folder, port: 0))
        try await next.stop()
    }

    @Test("Starting throws if the data directory or the port is in use")
    func startFailsIfResourcesAreInUse() async throws {
        let folder = Self.temporaryDirectory()
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let node = try await ApusNode.start(Shelf(), .init(data: folder, port: 0))
        await #expect(throws: (any Error).self) {
            try await ApusNode.start(Shelf(), .init(data: folder, port: 0))
        }
        await #expect(throws: (any Error).self) {
            try await ApusNode.start(Shelf(), .init(data: Self.temporaryDirectory(), port: node.port))
        }
        try await node.stop()
    }
}
