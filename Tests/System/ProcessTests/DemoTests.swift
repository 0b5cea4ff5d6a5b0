import Foundation
import TestSupport
import Testing

extension ProcessTests {
    @Suite("The demo of make run", .timeLimit(.minutes(5)))
    struct DemoTests {
        @Test("Killing the node loses and duplicates nothing")
        func killingTheNodeLosesAndDuplicatesNothing() async throws {
            let demo = try ChildProcess(try Programs.path("demo"), [])
            // Use SIGTERM, because SIGKILL would leave the demo's servers running.
            defer { demo.send(SIGTERM) }
            let end = try await demo.waitForExit(within: .seconds(240))
            #expect(end == .exited(0), "\(demo.output.text)")
            for text in ["killed the node", "all 590 runs done", "Nothing was lost", "/demo node &"] {
                #expect(demo.output.text.contains(text))
            }
            let counts = try #require(
                demo.output.text.firstMatch(of: /the kill interrupted (\d+) requests and (\d+) steps/))
            #expect(Int(counts.1) ?? 0 >= 10 && Int(counts.2) ?? 0 >= 50, "\(counts.0)")
            #expect(demo.output.text.contains(/\n  all +590\b/))
            let data = FileManager.default.temporaryDirectory.appendingPathComponent("apus-demo-\(demo.pid)")
            #expect(!FileManager.default.fileExists(atPath: data.path))
        }
    }
}
