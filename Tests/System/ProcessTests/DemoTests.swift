import Foundation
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
            for text in ["killed the node", "all 550 runs completed", "Nothing was lost", "/demo node &"] {
                #expect(demo.output.text.contains(text))
            }
            let data = FileManager.default.temporaryDirectory.appendingPathComponent("apus-demo-\(demo.pid)")
            #expect(!FileManager.default.fileExists(atPath: data.path))
        }
    }
}
