import Foundation
import RogueActors
import TestSupport
import Testing

extension ProcessTests {
    /// A bug in user code affects only its actor, as docs/operating/faults.md specifies.
    @Suite("Containing bugs in user code", .serialized, .timeLimit(.minutes(5)))
    struct RogueTests {
        /// Whether the cluster test also covers every bug.
        private static let coversAllBugs = ProcessInfo.processInfo.environment["APUS_ALL_BUGS"] != nil

        private static func withCluster(
            _ body: (ClusterFixture, RogueHarness) async throws -> Void
        ) async throws {
            let marks = NSTemporaryDirectory() + "apus-rogues-\(UUID().uuidString.prefix(8))"
            try FileManager.default.createDirectory(atPath: marks, withIntermediateDirectories: true)
            defer { try? FileManager.default.removeItem(atPath: marks) }
            var setup = ClusterFixture.Setup()
            (setup.program, setup.environment, setup.logLevel) = (
                "RogueNode", ["ROGUE_MARKS": marks], "warning"
            )
            // Place the partitions on all nodes at once. A move would interrupt the healthy actors.
            setup.bootstrapBody = #"{"partitions": 32, "nodes": 3}"#
            try await ClusterFixture.with(setup) { fixture in
                try await fixture.waitUntilBalanced(HTTPClient())
                let ports = fixture.allMembers.map(\.port)
                try await body(fixture, RogueHarness(marks: marks) { ports[$0 % ports.count] })
            }
        }

        @Test("Every bug affects only its actor, which recovers fully after the code is fixed")
        func everyBugIsContained() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let environment = ["ROGUE_MARKS": fixture.directory]
                let node = try await fixture.startNode(environment: environment)
                let port = try await fixture.port()
                let harness = RogueHarness(marks: fixture.directory) { _ in port }
                try await harness.withHealthyTraffic { try await harness.triggerBugs(RogueCell.all) }
                #expect(node.isRunning)
                #expect(try await fixture.stopNode() == .exited(0))
                try harness.writeMarker("fixed")
                try await fixture.startNode(environment: environment)
                let again = try await fixture.port()
                let count = RogueCell.all.count {
                    $0.expectedStatus == "quarantined" && $0.bug.place != .onCreate
                }
                let reported = try await Self.runCommand(
                    [
                        "runs", "recover", "--kind", "rogue", "--status", "quarantined", "--by", "ada",
                        "--yes",
                    ],
                    at: again)
                #expect(reported.contains("\(count) changed, 0 unchanged, 0 rejected"), "\(reported)")
                try await harness.moved(to: { _ in again }).recover(RogueCell.all)
                let one = try await Self.runCommand(["runs", "show", "rogue", "body-overflow"], at: again)
                #expect(one.contains("completed for") && one.contains(" by ada: "), "\(one)")
            }
        }

        /// Runs `apus` and returns its output.
        private static func runCommand(_ arguments: [String], at port: Int) async throws -> String {
            let tool = try ChildProcess(
                try Programs.path("apus"), arguments + ["--node", "http://127.0.0.1:\(port)"])
            #expect(try await tool.waitForExit() == .exited(0))
            return tool.output.text
        }

        @Test("A bug does not spread between the nodes of a cluster")
        func bugDoesNotSpreadBetweenNodes() async throws {
            let cells = Self.coversAllBugs ? RogueCell.all : RogueCell.smokeSubset
            try await Self.withCluster { fixture, harness in
                try await harness.withHealthyTraffic { try await harness.triggerBugs(cells) }
                for member in fixture.allMembers { #expect(member.process?.isRunning ?? false) }
                try harness.writeMarker("fixed")
                for index in fixture.allMembers.indices {
                    try await fixture.stop(index)
                    try await fixture.start(index)
                    try await fixture.waitUntilFullyReplicated(HTTPClient())
                }
                try await harness.recover(cells)
            }
        }

        /// The limit of three excludes exits for which the node could not durably record the faulting actor
        /// (I21). That happens if the actor was moving, or if its partition could not commit for five
        /// seconds.
        @Test("Memory corruption ends at most three processes, and each names the faulting actor")
        func memoryCorruptionIsContained() async throws {
            let cell = RogueCell(.body, .wild)
            try await Self.withCluster { fixture, harness in
                try await harness.startBugs([cell])
                var ends = 0
                let deadline = ContinuousClock.now + .seconds(60)
                while await harness.status(of: cell) != "quarantined", ContinuousClock.now < deadline {
                    for member in fixture.allMembers where member.process?.isRunning == false {
                        let end = try await member.process?.waitForExit()
                        let words = member.process?.output.text ?? ""
                        if end != .signalled(SIGALRM), !words.contains("not count toward") { ends += 1 }
                        #expect(words.contains("the code of the run of rogue/\(cell.key)"), "\(words)")
                        try await fixture.start(member.index)
                    }
                    try await Task.sleep(for: .milliseconds(20))
                }
                #expect(await harness.status(of: cell) == "quarantined")
                #expect((1...3).contains(ends))
            }
        }

        @Test(
            "A node stops on time while user code blocks or loops, and loses no data")
        func nodeStopsDespiteBlockedCode() async throws {
            let cells = [
                RogueCell(.body, .endless), RogueCell(.turn, .blocking), RogueCell(.commit, .endless),
                RogueCell(.effect, .blocking), RogueCell(.onSleep, .blocking), RogueCell(.action, .blocking),
            ]
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let environment = ["ROGUE_MARKS": fixture.directory]
                try await fixture.startNode(
                    environment: environment.merging(["ROGUE_TURN_MILLIS": "60000"]) { $1 })
                let port = try await fixture.port()
                let harness = RogueHarness(marks: fixture.directory) { _ in port }
                // Trigger the `onSleep` bug first, so that its actor can hibernate before the other bugs
                // block the threads.
                let (first, others) = (
                    cells.filter { $0.bug.place == .onSleep }, cells.filter { $0.bug.place != .onSleep }
                )
                try await harness.startBugs(first)
                try await harness.withHealthyTraffic { try await harness.startBugs(others) }
                let began = ContinuousClock.now
                #expect(try await fixture.stopNode() == .exited(0))
                let time = ContinuousClock.now - began
                print("the stop took \(time)")
                // Shutdown allows five seconds for running steps and ten for pending requests.
                #expect(time < .seconds(17))
                try harness.writeMarker("fixed")
                try await fixture.startNode(environment: environment)
                let again = try await fixture.port()
                try await harness.moved(to: { _ in again }).recover(cells)
            }
        }
    }
}
