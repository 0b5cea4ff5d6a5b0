import Foundation
import NIOCore
import NIOHTTP1
import TestSupport
import Testing

#if os(Linux)
extension ProcessTests {
    @Suite("A small node on a large machine", .timeLimit(.minutes(3)))
    struct ManyCoresTests {
        /// Returns the environment of a process that sees 32 processors.
        private func environment(buildingIn directory: String) async throws -> [String: String] {
            let source = URL(filePath: #filePath).appending(path: "../../../Machines/many_cores.c")
            let library = directory + "/many_cores.so"
            let compiler = try ChildProcess(
                "/usr/bin/env", ["clang", "-shared", "-fPIC", source.standardized.path, "-o", library])
            try #require(try await compiler.waitForExit(within: .seconds(60)) == .exited(0))
            // glibc counts the processors internally, so it needs the resulting number of arenas.
            return ["LD_PRELOAD": library, "MALLOC_ARENA_MAX": "\(8 * 32)"]
        }

        @Test("With 32 cores, freed memory does not fill a node of 512 MiB")
        func freedMemoryDoesNotFillNode() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let variables = try await environment(buildingIn: fixture.directory)
                let node = try fixture.spawnNode(
                    ["--max-memory", "512M", "--shards", "16"], environment: variables)
                defer { node.send(SIGKILL) }
                let port = try node.port(in: try await node.line(containing: "listening on "))
                let client = HTTPClient()
                for key in 0..<64 {
                    let response = try await client.send(
                        .POST, "/actors/hazard/\(key)/actions/useMemory", "40", port: port,
                        within: .seconds(60))
                    try #require(response.status == 200, "actor \(key): \(response.text)")
                }
                let status = try String(contentsOfFile: "/proc/\(node.pid)/status", encoding: .utf8)
                let kibibytes = try #require(status.firstMatch(of: /RssAnon:\s*(\d+)/).flatMap { Int($0.1) })
                #expect(kibibytes < 256 << 10)
            }
        }
    }
}
#endif
