import Foundation
import NIOCore
import NIOHTTP1
import RogueActors
import TestSupport
import Testing

extension ProcessTests {
    @Suite("Locating and containing traps", .serialized, .timeLimit(.minutes(3)))
    struct TrapTests {
        @discardableResult
        private func call(
            _ action: String, _ input: String? = nil, on key: String, port: Int
        ) async throws -> TestResponse {
            try await HTTPClient().send(
                .POST, "/actors/hazard/\(key)/actions/\(action)", input.map { "\"\($0)\"" } ?? "", port: port,
                within: .seconds(30))
        }

        private func strikes(of key: String, port: Int) async throws -> [String] {
            let answer = try await HTTPClient().send(.GET, "/actors/hazard/\(key)", port: port)
            let run = try #require(answer.json["run"] as? [String: Any], "\(answer.text)")
            return (run["strikes"] as? [[String: Any]] ?? []).compactMap { $0["reason"] as? String }
        }

        /// If `hasPath` is false, `PATH` contains no symbolizer, so the node must fall back to
        /// `/usr/bin/addr2line`.
        @Test("The log and the actor's record name the function, file and line", arguments: [true, false])
        func trapReportNamesSourceLocation(hasPath: Bool) async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = try await fixture.startNode(
                    environment: hasPath ? [:] : ["PATH": fixture.directory])
                let port = try await fixture.port()
                for (index, deed) in [Misdeed.overflow, .index, .cast, .recursion].map(\.rawValue)
                    .enumerated()
                {
                    try await call("trap", deed, on: deed, port: port)
                    // Send a second request to wait until the trap has been recorded.
                    try await call("use", "mutex", on: deed, port: port)
                    // A stack overflow can occur in the function's prologue. The caller's frame then has the
                    // expected line.
                    let place = "Hazard.trap(_:_:) at Hazard.swift:\(Hazard.firstTrapLine + index)"
                    #expect(try await node.line(containing: "hazard/\(deed) trapped").contains(place))
                    let recorded = try await strikes(of: deed, port: port)
                    #expect(recorded.count == 1 && recorded.allSatisfy { $0.contains(place) }, "\(recorded)")
                }
            }
        }

        @Test(
            "A lock that a trap leaves held ends the process, and only the actor that trapped is blamed",
            arguments: [Hazard.Lock.staticLet, .mutex, .semaphore])
        func abandonedLockEndsProcess(_ lock: Hazard.Lock) async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = try await fixture.startNode()
                var port = try await fixture.port()
                try await call("use", "standardOutput", on: "victim", port: port)
                #expect(try await call("trapHolding", lock.rawValue, on: "culprit", port: port).status == 500)
                let blocked = try? await call("use", lock.rawValue, on: "victim", port: port)
                #expect(blocked == nil)
                #expect(try await node.waitForExit() == .exited(70))
                fixture.forgetNode()
                try await fixture.startNode()
                port = try await fixture.port()
                #expect(try await strikes(of: "culprit", port: port).count == 1)
                #expect(try await strikes(of: "victim", port: port) == [])
                #expect(try await call("use", "mutex", on: "victim", port: port).status == 200)
            }
        }

        @Test("A trap inside a shared Swift actor quarantines its cause and ends the process")
        func trapInSwiftActorEndsProcess() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                func send(
                    _ method: HTTPMethod, _ path: String, _ body: String = ""
                ) async throws -> [String: Any] {
                    try await HTTPClient().send(
                        method, "/actors/lookup/\(path)", body, port: fixture.port(), within: .seconds(60)
                    ).json
                }
                let node = try await fixture.startNode()
                _ = try await send(.PUT, "culprit", "1")
                _ = try await node.line(containing: "lookup/culprit trapped")
                _ = try await send(.PUT, "victim", "0")
                #expect(try await node.waitForExit(within: .seconds(90)) == .exited(70))
                fixture.forgetNode()
                try await fixture.startNode()
                #expect(try await send(.POST, "victim/await")["output"] as? Int == 7)
                let run = try await send(.GET, "culprit")["run"] as? [String: Any]
                #expect(run?["status"] as? String == "quarantined")
            }
        }

        @Test("After a trap inside print, other actors can print and SIGTERM stops the node")
        func trapInPrintKeepsOutputUsable() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                try await fixture.startNode()
                let port = try await fixture.port()
                #expect(try await call("trapHolding", "standardOutput", on: "a", port: port).status == 500)
                #expect(try await call("use", "standardOutput", on: "b", port: port).status == 200)
                #expect(try await fixture.stopNode() == .exited(0))
                #expect(fixture.nodeOutput.contains("item 7"))
            }
        }

        private static let unshare = "/usr/bin/unshare"
        /// Like a container, the namespace needs its own `/proc`. Dispatch traps if its threads are missing.
        private static let namespace = ["--map-root-user", "--pid", "--mount-proc", "--fork", "--kill-child"]

        @Test(
            "As process 1, the node exits after memory corruption even if its allocator is locked",
            .enabled("needs a PID namespace") {
                (try? await ChildProcess(unshare, namespace + ["true"]).waitForExit()) == .exited(0)
            })
        func exitsAsPID1AfterCorruption() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = try ChildProcess(
                    Self.unshare,
                    Self.namespace + [
                        try Programs.path("RogueNode"), "--data", fixture.dataDirectory, "--listen",
                        "127.0.0.1:0",
                    ],
                    environment: ["MALLOC_ARENA_MAX": "1"])
                defer { node.send(SIGKILL) }
                let port = try node.port(in: try await node.line(containing: "listening on "))
                async let _ = try? call("freeTwice", on: "a", port: port)
                #expect(
                    [.exited(128 + SIGALRM), .exited(128 + SIGABRT)].contains(try await node.waitForExit()))
            }
        }

        @Test("An embedded node keeps the default allocator, and its trap handling can be disabled")
        func embeddedNodeKeepsDefaultAllocator() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                func hasDefaultAllocator() async throws -> Bool? {
                    try await call("hasDefaultAllocator", on: "a", port: fixture.port()).json["output"]
                        as? Bool
                }
                try await fixture.startNode()
                #expect(try await hasDefaultAllocator() == false)
                try await fixture.killNode()
                let node = try await fixture.startNode(
                    environment: [
                        "ROGUE_EMBEDDED": "1", "ROGUE_MARKS": fixture.directory,
                        "SWIFT_BACKTRACE": "enable=no",
                    ])
                #expect(try await hasDefaultAllocator() == true)
                let port = try await fixture.port()
                #expect(try await HTTPClient().send(.GET, "/api/openapi.json", port: port).status == 200)
                _ = try? await call("trap", "overflow", on: "a", port: port)
                #expect([.signalled(SIGILL), .signalled(SIGTRAP)].contains(try await node.waitForExit()))
            }
        }
    }
}
