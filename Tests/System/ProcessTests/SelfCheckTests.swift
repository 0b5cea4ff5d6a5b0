import Foundation
import NIOCore
import NIOHTTP1
import TestSupport
import Testing

#if os(Linux)
extension ProcessTests {
    @Suite("Self-checks of the platform", .timeLimit(.minutes(3)))
    struct SelfCheckTests {
        /// Starts a node, expects it to contain a trap and to stop normally, and returns its failed checks.
        private func failedChecks(
            in fixture: ProcessFixture, environment: [String: String] = [:]
        ) async throws -> [Substring] {
            try await fixture.startNode(environment: environment.merging(["APUS_LOG": "warning"]) { $1 })
            let response = try await HTTPClient().send(
                .POST, "/actors/hazard/a/actions/trap", #""overflow""#, port: fixture.port(),
                within: .seconds(30))
            #expect(response.status == 500)
            #expect(try await fixture.stopNode() == .exited(0))
            return fixture.nodeOutput.split(separator: "\n").filter { $0.contains("self-check") }
        }

        @Test("Every self-check passes on this platform")
        func allChecksPass() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let failed: [Substring] = try await failedChecks(in: fixture)
                #expect(failed == [])
            }
        }

        @Test("With unknown stream locks, the node names the lost protection once and keeps working")
        func failedCheckIsLoggedOnce() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let source = URL(filePath: #filePath + "/../../../Machines/other_stream_locks.c").standardized
                let library: String = fixture.directory + "/locks.so"
                let compiler = try ChildProcess(
                    "/usr/bin/env", ["clang", "-shared", "-fPIC", source.path, "-o", library])
                try #require(try await compiler.waitForExit(within: .seconds(60)) == .exited(0))
                let failed = try await failedChecks(in: fixture, environment: ["LD_PRELOAD": library])
                #expect(failed.map { $0.contains("a trap inside `print` can end the node") } == [true])
            }
        }
    }
}
#endif
