import Foundation
import NIOCore
import NIOHTTP1
import TestSupport
import Testing

#if os(Linux)
extension ProcessTests {
    @Suite("Other builds of SQLite", .timeLimit(.minutes(3)))
    struct OtherSQLiteTests {
        @Test("Migrations do not depend on the library's default options")
        func migrationsIgnoreDefaultOptions() async throws {
            try await ProcessFixture.with(program: "RogueNode") { fixture in
                let source = URL(filePath: #filePath).appending(path: "../../../Machines/other_sqlite.c")
                let library = fixture.directory + "/other_sqlite.so"
                let compiler = try ChildProcess(
                    "/usr/bin/env",
                    ["clang", "-shared", "-fPIC", source.standardized.path, "-lsqlite3", "-o", library])
                try #require(try await compiler.waitForExit(within: .seconds(60)) == .exited(0))
                try await fixture.startNode(environment: ["LD_PRELOAD": library])
                let response = try await HTTPClient().send(
                    .POST, "/actors/renamer/a/actions/read", port: fixture.port(), within: .seconds(30))
                #expect(response.json["output"] as? [String] == ["kept"], "\(response.text)")
            }
        }
    }
}
#endif
