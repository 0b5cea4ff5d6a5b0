import Foundation
import NIOCore
import NIOHTTP1
import RogueActors
import TestSupport
import Testing

extension ProcessTests {
    @Suite("Actors that end the process", .serialized, .timeLimit(.minutes(5)))
    struct ExitTests {
        @discardableResult
        private func send(
            _ method: HTTPMethod, _ path: String, _ deed: Poison.Deed? = nil, port: Int
        ) async -> TestResponse? {
            try? await HTTPClient().send(
                method, "/actors/" + path, deed.map { "\"\($0.rawValue)\"" } ?? "", port: port,
                within: .seconds(10))
        }

        private func run(of path: String, port: Int) async -> [String: Any] {
            await send(.GET, path, port: port)?.json["run"] as? [String: Any] ?? [:]
        }

        /// Restarts the node until the actor is quarantined, and returns the number of exits.
        private func exitsUntilQuarantine(
            of path: String, _ fixture: ProcessFixture
        ) async throws -> (count: Int, port: Int) {
            var exits = 0
            var port = try await fixture.port()
            while await run(of: path, port: port)["status"] as? String != "quarantined", exits < 12 {
                try await Task.sleep(for: .milliseconds(50))
                guard fixture.process?.isRunning == false else { continue }
                exits += 1
                fixture.forgetNode()
                do { try await fixture.startNode() } catch is ProcessEndedEarly { continue }
                port = try await fixture.port()
            }
            return (exits, port)
        }

        @Test(
            "D55: an actor that ends the process is quarantined and named, and its neighbor is not",
            arguments: [
                ("later", Poison.Deed.exit, 2), ("later", .memory, 3), ("later", .dispatchTrap, 3),
                ("pass", .exit, 2), ("step", .exit, 2), ("step", .dispatchTrap, 3),
                ("later", .immediateExit, 2), ("later", .kill, 10),
            ])
        func culpritIsQuarantined(entry: String, deed: Poison.Deed, exitsMax: Int) async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                try await fixture.startNode()
                let first = try await fixture.port()
                // The neighbor's steps are suspended at every exit.
                await send(.PUT, "poison/neighbor", .suspend, port: first)
                if entry == "step" {
                    await send(.PUT, "poison/a", deed, port: first)
                } else {
                    await send(.POST, "poison/a/actions/" + entry, deed, port: first)
                }
                let culprit = entry == "pass" ? "poison/target" : "poison/a"
                let (exits, port) = try await exitsUntilQuarantine(of: culprit, fixture)
                #expect((2...exitsMax).contains(exits))
                #expect((await run(of: culprit, port: port)["reason"] as? String)?.contains(culprit) == true)
                _ = try await fixture.process?.line(containing: "\(culprit) ended the process")
                while await send(.POST, "poison/neighbor/actions/add", port: port)?.status != 200 {
                    try await Task.sleep(for: .milliseconds(100))
                }
                let neighbor = await run(of: "poison/neighbor", port: port)
                #expect(
                    neighbor["status"] as? String != "stalled"
                        && (neighbor["strikes"] as? [Any] ?? []).isEmpty)

                try await fixture.killNode()
                try await fixture.startNode(environment: ["ROGUE_FIXED": "1"])
                let again = try await fixture.port()
                #expect(await send(.POST, culprit + "/actions/add", port: again)?.status == 503)
                #expect(await send(.POST, culprit + "/recover", port: again)?.status == 200)
                #expect(await send(.POST, culprit + "/actions/add", port: again)?.status == 200)
            }
        }

        @Test("D55: the exits of all nodes add up to at most one more than the replicas", arguments: 2...3)
        func exitsAddUpAcrossNodes(replicaCount: Int) async throws {
            var setup = ClusterFixture.Setup()
            setup.program = "RogueNode"
            setup.bootstrapBody = #"{"partitions": 8, "nodes": 3, "replicationFactor": \#(replicaCount)}"#
            try await ClusterFixture.with(setup) { fixture in
                try await fixture.waitUntilBalanced(HTTPClient())
                let port = fixture.allMembers[0].port
                await send(.POST, "poison/a/actions/later", .exit, port: port)
                var exits = 0
                while await run(of: "poison/a", port: port)["status"] as? String != "quarantined", exits < 8 {
                    for member in fixture.allMembers where member.process?.isRunning == false {
                        if try await member.process?.waitForExit() == .exited(3) { exits += 1 }
                        fixture.adopt(try fixture.spawn(member.index), as: member.index)
                    }
                    try await Task.sleep(for: .milliseconds(50))
                }
                #expect((2...replicaCount + 1).contains(exits))
            }
        }

        @Test("D55: a hook that calls exit() is named, and is rejected after two exits")
        func hookIsNamedAndRejected() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                var node = try await fixture.startNode()
                for _ in 0..<2 {
                    await send(.POST, "gatekeeper/a/actions/open", port: try await fixture.port())
                    #expect(try await node.waitForExit() == .exited(3))
                    fixture.forgetNode()
                    node = try await fixture.startNode()
                    _ = try await node.line(containing: "`authorize` of gatekeeper called exit()")
                }
                let port = try await fixture.port()
                #expect(await send(.POST, "gatekeeper/a/actions/open", port: port)?.status == 403)
                #expect(await send(.POST, "poison/a/actions/add", port: port)?.status == 200)
            }
        }

        @Test("D55: SIGKILL during a long turn blames no actor")
        func ordinaryKillBlamesNoActor() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                var node = try await fixture.startNode()
                await send(.PUT, "poison/a", .slow, port: try await fixture.port())
                for _ in 0..<3 {
                    _ = try await node.line(containing: "slow code has started")
                    try await fixture.killNode()
                    node = try await fixture.startNode()
                }
                let port = try await fixture.port()
                #expect(await send(.POST, "poison/a/actions/add", port: port)?.status == 200)
                #expect((await run(of: "poison/a", port: port)["strikes"] as? [Any] ?? []).isEmpty)
                #expect(!node.output.text.contains("previous process"))
            }
        }

        @Test("After an exit, --pause stops the schedules and actions of a kind")
        func pauseStopsAllCode() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = try await fixture.startNode()
                await send(.POST, "poison/a/actions/later", .exit, port: try await fixture.port())
                #expect(try await node.waitForExit() == .exited(3))
                fixture.forgetNode()
                try await fixture.startNode(environment: ["APUS_PAUSE": "*"])
                let port = try await fixture.port()
                for key in ["a", "new"] {
                    let answer = await send(.POST, "poison/\(key)/actions/now", .exit, port: port)
                    #expect(answer?.text.contains("on hold") == true)
                }
                #expect(try await fixture.stopNode() == .exited(0))
                // The scheduled action was postponed, not lost.
                #expect(try await fixture.spawnNode().waitForExit(within: .seconds(60)) == .exited(3))
            }
        }

        @Test("D56: a turn that is paused with its process is not quarantined")
        func pauseQuarantinesNoActor() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let node = try await fixture.startNode(environment: ["ROGUE_TURN_MILLIS": "3000"])
                let port = try await fixture.port()
                async let answer = send(.POST, "poison/a/actions/now", .slow, port: port)
                _ = try await node.line(containing: "slow code has started")
                try await Task.sleep(for: .milliseconds(100))
                node.send(SIGSTOP)
                try await Task.sleep(for: .milliseconds(3_200))
                node.send(SIGCONT)
                #expect(await answer?.status == 200)
            }
        }
    }
}
