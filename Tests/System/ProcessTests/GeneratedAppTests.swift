import Apus
import ApusBase
import ApusClient
import ApusProtocol
import Foundation
import NIOHTTP1
import TestSupport
import Testing

extension ProcessTests {
    @Suite("An app with generated Swift types", .timeLimit(.minutes(15)))
    struct GeneratedAppTests {
        /// The declarations with which the test acts as a second user.
        private struct Courier: Registry {
            struct Order: DurableActor {
                struct Queues: Declarations { let pickup: Queue<String> = Queue() }
                typealias OnConnectParameters = String
                typealias ConnectionPresence = String
            }
            let order: Order = Order()
        }

        private static let timeout: Duration = .seconds(120)

        @Test(
            "A63, A89: the app exchanges values unchanged, and follows an order through its node's death",
            .serialized, arguments: [false, true])
        func appFollowsOrder(hasOpenEnums: Bool) async throws {
            try await ClusterFixture.with(.init(program: "AppBackend")) { fixture in
                let urls = fixture.allMembers.map { "http://127.0.0.1:\($0.port)" }
                let program = try await Self.compileApp(
                    in: fixture.directory, node: urls[0], hasOpenEnums: hasOpenEnums)
                try await fixture.waitUntilFullyReplicated(HTTPClient(), isSupervised: true)
                try await fixture.waitUntilBalanced(HTTPClient())
                let courier = try Client(Courier.self, nodes: urls)
                let order = courier.order("o-1")
                let owner = try await RoutedClientTests.owner(of: order.address, fixture)
                let app = try ChildProcess(program, [urls[owner]])
                defer { app.send(SIGKILL) }
                try await Self.wait(for: "packed | waiting | - | packed | Ada | connected", from: app)
                #expect(app.output.text.contains("unchanged: true\nrepeated: 7"))
                #expect(app.output.text.contains("kept: true") == hasOpenEnums)

                try await fixture.kill(owner)
                let connection = try await order.openConnection("Grace")
                try await order.send("rail", to: \.pickup)
                try await Self.wait(
                    for: "shipped | completed | rail | packed,shipped | Ada,Grace | connected", from: app)
                await connection.close()
                await courier.close()
            }
        }

        private static func wait(for line: String, from app: ChildProcess) async throws {
            await eventually(within: timeout, every: .milliseconds(20)) {
                app.output.text.contains(line) || !app.isRunning
            }
            try #require(app.output.text.contains(line))
        }

        /// Compiles the app outside the package, so that it sees only the public API.
        private static func compileApp(
            in directory: String, node: String, hasOpenEnums: Bool
        ) async throws -> String {
            let types = directory + "/Actors.swift"
            try await run([
                "sh", "-c", #""$0" types --swift $3 --node "$1" > "$2""#, Programs.path("apus"), node, types,
                hasOpenEnums ? "--open-enums" : "",
            ])
            // The worker links only the client's libraries.
            let list = try Programs.path("ScenarioWorker") + ".product/Objects.LinkFileList"
            let objects = try String(contentsOfFile: list, encoding: .utf8).split(separator: "\n")
            let libraries = objects.filter { !$0.contains("/ScenarioWorker.") }.joined(separator: "\n")
            try libraries.write(toFile: directory + "/objects", atomically: true, encoding: .utf8)
            let source = BuildProducts.repository.appending(
                path: "Tests/Support/GeneratedApp/GeneratedApp.swift")
            // New Xcode projects use the main actor as the default isolation.
            let command = [
                "swiftc", "-swift-version", "6", "-default-isolation", "MainActor", "-warnings-as-errors",
                "-wmo", hasOpenEnums ? "-DOPEN_ENUMS" : "-DCLOSED_ENUMS",
                "-parse-as-library", source.path, types, "@\(directory)/objects", "-o", directory + "/App",
            ]
            try await run(command + BuildProducts.compilerFlags())
            return directory + "/App"
        }

        private static func run(_ command: [String]) async throws {
            let process = try ChildProcess("/usr/bin/env", command)
            defer { process.send(SIGKILL) }
            let exit = try await process.waitForExit(within: .seconds(600))
            try #require(exit == .exited(0), "\(process.output.text)")
        }
    }
}
