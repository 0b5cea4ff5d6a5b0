import ApusProtocol
import Foundation
import NIOHTTP1
import TestSupport
import Testing

/// Runs the real `apus` off a terminal. Each of two tenants has a schedule, an undelivered message and an
/// owed rollback.
@Suite("The output of commands in a script", .serialized, .timeLimit(.minutes(10)))
struct CommandOutputTests {
    private struct Shell {
        let world: World

        /// Runs `apus` with arguments in shell syntax, and returns its two streams.
        @discardableResult
        func apus(_ arguments: String, status: Int32 = 0) async throws -> (output: String, errors: String) {
            let file: String = world.deployment.newPath()
            let process = try ChildProcess(
                "/bin/sh",
                ["-c", #"exec "$0" \#(arguments) > "$1" < /dev/null"#, try Programs.path("apus"), file],
                environment: [
                    "APUS_NODE": "http://127.0.0.1:\(world.deployment.ports[0])",
                    "APUS_ACCESS_TOKEN": Deployment.operatorToken,
                ])
            let exit: ProcessExit = try await process.waitForExit(within: .seconds(300))
            try #require(exit == .exited(status), "\(arguments)\n\(process.output.text)")
            try await world.deployment.settle()
            return (try String(contentsOfFile: file, encoding: .utf8), process.output.text)
        }

        func commands(of path: String) async throws -> [String] {
            let run = try await world.get("/v2/actors/" + path).body["run"]
            return run?["steering"]?.array?.compactMap { $0["command"]?.string } ?? []
        }
    }

    private func withTenants(_ body: (Shell) async throws -> Void) async throws {
        let deployment = try Deployment(nodes: 1, idleTimeout: .seconds(600))
        deployment.registry = Practice()
        do {
            try await deployment.bootstrap()
            try await deployment.settle()
            let world = World(deployment, isReference: false)
            for tenant in ["ada", "bob"] {
                try #require(await world.send(.PUT, "/v2/actors/clinic/\(tenant)", #""x""#).isSuccess)
                try #require(
                    await world.send(.POST, "/v2/actors/clinic/\(tenant)/actions/plant", "1").isSuccess)
                try #require(await world.send(.PUT, "/v2/actors/visit/\(tenant),v").isSuccess)
            }
            try await deployment.settle()
            try await body(Shell(world: world))
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("Each list shows only the actors that match its filter")
    func listsApplyFilters() async throws {
        try await withTenants { shell in
            for list in ["runs owed", "runs owed visit", "schedules list", "schedules", "queues undelivered"]
            {
                let output: String = try await shell.apus("\(list) --key 'bob/%'").output
                #expect(output.contains("/bob") && !output.contains("/ada"), "\(list): \(output)")
            }
            let owed: String = try await shell.apus("runs owed --status failed --json").output
            #expect(owed.split(separator: "\n").count == 2)
            #expect(try await shell.apus("runs owed --attention undelivered --json").output == "")
            try await shell.apus("runs owed visit/bob/v --status failed", status: 64)
            try await shell.apus("queues undelivered --attention approval", status: 64)
        }
    }

    @Test("A bulk restart needs --yes, and the names of the work that it repeats")
    func bulkRestartNeedsNames() async throws {
        try await withTenants { shell in
            let plan = try await shell.apus("runs restart --kind clinic", status: 1)
            #expect(plan.output.contains("2 selected: 2 would change") && plan.errors.contains("pass --yes"))
            #expect(plan.output.contains("\n    needs --repeat"))
            let node: String = "--node http://127.0.0.1:\(shell.world.deployment.ports[0])"
            let restart: String = "runs restart --kind clinic --yes \(node)"
            let refusal: String = try await shell.apus(restart, status: 1).output
            #expect(refusal.contains("apus \(node) runs restart clinic/ada"))
            #expect(refusal.hasSuffix("0 changed, 0 unchanged, 2 rejected\n"))
            #expect(try await shell.commands(of: "clinic/ada") == [])

            let advice: Substring? = refusal.split(separator: "\n").last { $0.contains("restart clinic/ada") }
            try await shell.apus(
                try #require(advice).split(separator: " ").dropFirst().joined(separator: " "))
            #expect(try await shell.commands(of: "clinic/ada") == ["restart"])
        }
    }

    @Test("The preview of a restore changes nothing, even with --yes")
    func restorePreviewChangesNothing() async throws {
        try await withTenants { shell in
            let folder: String = shell.world.deployment.newPath()
            try await shell.apus("backup create --to \(folder)")
            try await shell.apus("actors call clinic/ada --action forget")
            let count: String = "sql clinic/ada --csv 'SELECT count(*) AS n FROM invoice'"
            for (options, changes) in [("--preview", false), ("--preview --yes", false), ("--yes", true)] {
                let restore = try await shell.apus(
                    "actors restore clinic/ada --from \(folder) --json \(options)")
                #expect(try JSONValue(Array(restore.output.utf8))["changed"]?.boolean == changes)
                #expect(try await shell.apus(count).output == "n\r\n\(changes ? 3 : 2)\r\n")
            }
        }
    }
}
