import Apus
import ApusCLI
import ApusNode
import ApusProtocol
import Foundation
import NIOHTTP1
import TestSupport
import Testing

private struct Billing: Registry {
    struct Invoice: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.step("charge", limit: .concurrency("stripe/eu ü", 1), timeout: nil) {
                try await Task.sleep(for: .days(1))
            }
        }
    }

    let invoice = Invoice()
}

@Suite("Limits over HTTP", .timeLimit(.minutes(3)))
struct LimitRouteTests {
    private static let path = "/limits/stripe/eu%20%C3%BC"

    /// Starts a node on which invoice `a` holds the only slot and invoice `b` waits.
    private func withWaitingRun(_ body: (NodeConnection) async throws -> Void) async throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: directory) }
        var configuration = ApusNode.Configuration(data: directory.path, port: 0)
        configuration.operatorToken = String(repeating: "k", count: 32)
        let node = try await ApusNode.start(Billing(), configuration)
        let connection = NodeConnection(
            try #require(NodeLocation(argument: node.address)), token: configuration.operatorToken)
        for (index, key) in ["a", "b"].enumerated() {
            _ = try await connection.send(.PUT, "/actors/invoice/\(key)")
            try #require(
                await eventually { try await limit(connection).used + limit(connection).waiting == index + 1 }
            )
        }
        try await body(connection)
        for key in ["b", "a"] { _ = try await connection.send(.DELETE, "/actors/invoice/\(key)") }
        try await node.stop()
    }

    private func limit(_ node: NodeConnection) async throws -> LimitDocument {
        try node.decode(from: await node.get(Self.path))
    }

    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    @Test("Explanations name holders only to callers who may read them")
    func explanationsNameHoldersOnlyToCallersWhoMayReadThem() async throws {
        try await withWaitingRun { node in
            let explained = text(try await node.get("/actors/invoice/b"))
            #expect(
                explained.contains(#"has 1 of 1 slots in use; it is held by invoice/a (step \"charge\")"#))
            let grant = try await node.send(
                .POST, "/access", Array(#"{"may":["read","call"],"keys":["b"]}"#.utf8))
            let token = try JSONSerialization.jsonObject(with: Data(grant)) as? [String: Any]
            let tenant = NodeConnection(node.location, token: try #require(token?["token"] as? String))
            let own = text(try await tenant.get("/actors/invoice/b"))
            #expect(own.contains("a slot of limit") && !own.contains("invoice/a"))
            await #expect(throws: OperatorFailure.self) { try await tenant.get(Self.path) }
            // An internal actor stores the limit. Even an operator must not reach it through `/actors`.
            await #expect(throws: OperatorFailure.self) {
                try await node.send(
                    .POST, "/actors/apus-limit/b/actions/override", Array(#"{"concurrency":9}"#.utf8))
            }
        }
    }

    @Test("An override applies at once and is listed")
    func anOverrideAppliesAtOnceAndIsListed() async throws {
        try await withWaitingRun { node in
            _ = try await node.send(.POST, Self.path, Array(#"{"concurrency":2}"#.utf8))
            #expect(try await limit(node).holders.map(\.actor) == ["invoice/a", "invoice/b"])
            _ = try await node.send(.POST, "/limits/mail", Array(#"{"rate":5,"periodSeconds":60}"#.utf8))
            let first: LimitDocument.Page = try node.decode(from: await node.get("/limits?limit=1"))
            let second: LimitDocument.Page = try node.decode(from: await node.get("/limits?after=mail"))
            #expect(first.more && !second.more)
            let rows = LimitDocument.table(of: first.limits + second.limits).dropFirst()
            #expect(
                rows.map { $0.split(separator: " ").joined(separator: " ") } == [
                    "mail 5 per 1m (overridden) 0 0",
                    "stripe/eu ü 2 at once (overridden) 2 0 invoice/a, invoice/b",
                ])
            _ = try await node.send(.DELETE, Self.path)
            #expect(try await limit(node).concurrency == 1)
            #expect(text(try await node.get("/audit")).contains("limits reset stripe"))
        }
    }
}
