import Foundation
import NIOHTTP1
import TestSupport
import Testing

extension ProcessTests {
    @Suite("A development node and the client commands", .timeLimit(.minutes(5)))
    struct DevelopmentTests {
        private struct RunningNode {
            let process: ChildProcess
            let port: Int

            init(_ fixture: ProcessFixture, release: String = "1") async throws {
                process = try fixture.spawnNode(["--dev"], environment: ["RELEASE": release])
                let line = try await process.line(containing: "listening on ", within: .seconds(90))
                port = try process.port(in: line)
            }

            /// Runs `apus` with the words of `command`, and returns its output.
            @discardableResult
            func run(_ command: String, exitCode: Int32 = 0) async throws -> String {
                let arguments = command.components(separatedBy: " ") + ["--node", "http://127.0.0.1:\(port)"]
                let tool = try ChildProcess(try Programs.path("apus"), arguments)
                let exit = try await tool.waitForExit(within: .seconds(90))
                try #require(exit == .exited(exitCode), "\(command): \(tool.output.text)")
                return tool.output.text
            }

            @discardableResult
            func logs(_ text: String) async throws -> String {
                try await process.line(containing: text, within: .seconds(90))
            }
        }

        @Test("The log has a line for each request, step and retry of the client commands")
        func commandsAreLogged() async throws {
            try await ProcessFixture.with(program: "shop-node") { fixture in
                let node = try await RunningNode(fixture)
                defer { node.process.send(SIGKILL) }
                try await node.logs("the inspector is at http://127.0.0.1:\(node.port)/")
                try await node.run("actors create order a")
                try await node.logs("PUT /v2/actors/order/a 201")
                try await node.logs(#"step "charge" of order/a completed"#)
                #expect(
                    try await node.run("actors call order a --action setPrice --input -5")
                        == #"{"output":-5}"#)
                #expect(
                    try await node.run("queues send order a --queue packed --body box", exitCode: 64)
                        .contains("write a string"))
                try await node.run(#"queues send order/a --queue packed --body "box""#)
                #expect(try await node.run("runs await order a").contains("shipped in box"))
                let misplaced = try await node.run("actors call order [1] --action setPrice", exitCode: 1)
                #expect(misplaced.contains("warning: the key part [1] is JSON"))

                let client = HTTPClient()
                let outage = #"{"path": "/mail", "times": -1, "status": 503}"#
                _ = try await client.send(.POST, "/_fail", outage, port: fixture.servicesPort)
                try await node.run(#"actors create invoice a --input "ada""#)
                try await node.logs(#"step "mail" of invoice/a failed on attempt 1; retrying"#)
                try await node.logs(#"step "mail" of invoice/a failed: "#)

                try await node.run(#"actors create invoice a --input "ada""#)
                let unused = try await node.run(#"actors create invoice a --input "bob""#, exitCode: 1)
                #expect(unused.contains("the input was not used"))
                try await node.run("actors park invoice a")
                #expect(try await node.run("actors delete invoice a").contains("without calling onDestroy"))
                #expect(
                    try await node.run("actors delete invoice a --yes").contains("without calling onDestroy"))
                try await node.logs("invoice/a is deleted without calling onDestroy")

                _ = try await client.send(.GET, "/missing?access_token=secret", port: node.port)
                try await node.logs("GET /missing 40")
                #expect(!node.process.output.text.contains("secret"))
                try await node.process.terminateAtOnce()
            }
        }

        @Test("A restart names each run that an edit breaks, with a command that repairs it")
        func restartReportsIncompatibleRuns() async throws {
            try await ProcessFixture.with(program: "shop-node") { fixture in
                var node = try await RunningNode(fixture)
                defer { node.process.send(SIGKILL) }
                try await node.run("actors create order it's")
                try await node.logs(#"step "charge" of"#)
                // The reply follows the commit of the step.
                try await node.run("actors call order it's --action setPrice --input 7")
                try await node.process.terminateAtOnce()

                node = try await RunningNode(fixture, release: "2")
                try await node.logs("order/it%27s does not fit this program")
                let advice = try await node.logs("to restart its run")
                let restart: String = advice.components(separatedBy: "./apus ")[1]
                // Off a terminal, the command cannot ask whether the charge may be repeated.
                #expect(try await node.run(restart, exitCode: 1).hasSuffix("order/it%27s --repeat charge"))
                try await node.run(restart + " --repeat charge")
                try await node.logs(#"step "check" of order/it%27s completed"#)
                try await node.process.terminateAtOnce()

                node = try await RunningNode(fixture, release: "2")
                #expect(!node.process.output.text.contains("does not fit"))
                try await node.process.terminateAtOnce()
            }
        }

        @Test("A message without its wrapper is rejected with the right form")
        func unwrappedMessageShowsTheRightForm() async throws {
            try await ProcessFixture.with(program: "shop-node") { fixture in
                try await fixture.startNode()
                for message in [#""box""#, "true", "[1]", #"{"size":2}"#] {
                    let response = try await fixture.sendRetrying(
                        HTTPClient(), .POST, "/actors/order/a/queues/packed", message)
                    let error = response.json["error"] as? [String: Any]
                    let text = try #require(error?["message"] as? String)
                    #expect(text.hasSuffix(#"{"body": \#(message)}"#))
                }
            }
        }
    }
}
