import Apus
import ApusCLI
import ApusClient
import ApusProtocol
import Foundation
import NIOHTTP1
import Testing

@Suite("Conditions of commands, and the audit log", .timeLimit(.minutes(5)))
struct CommandTests {
    private func withWorld(_ body: (World) async throws -> Void) async throws {
        let deployment = try Deployment(nodes: 1, idleTimeout: .seconds(10))
        deployment.registry = Workshop()
        do {
            try await deployment.bootstrap()
            try await body(World(deployment, isReference: false))
        } catch { Issue.record(error) }
        await deployment.remove()
    }

    @Test("A command skips an actor that has changed since it was selected", arguments: [false, true])
    func skipsActorChangedSinceSelection(hibernates: Bool) async throws {
        let changes: [[(method: HTTPMethod, route: String, body: String)]] = [
            [], [(.POST, "/keep", "")], [(.POST, "/restart", "")], [(.POST, "/pause", "")],
            [(.POST, "/actions/add", "1")], [(.DELETE, "", ""), (.PUT, "", "")],
        ]
        try await withWorld { world in
            for command in ["cancel", "delete"] {
                for (number, requests) in changes.enumerated() {
                    let path = "/v2/actors/piece/\(command)-\(number)"
                    let run = try #require(await world.send(.PUT, path).body["run"]?["id"])
                    for (method, route, body) in requests {
                        #expect(try await world.send(method, path + route, body).isSuccess)
                    }
                    try await world.deployment.advance(by: .seconds(hibernates ? 30 : 1))
                    let before = try await world.get(path).body
                    #expect(!hibernates || before["awake"] == false)
                    let condition = #"{"ifRun":\#(run),"ifMatch":"status=waiting&attr.count=0"}"#
                    let response = try await world.send(.POST, "\(path)/\(command)", condition)
                    let applies = number == 0 || number == 1 && command == "cancel"
                    #expect(response.isSuccess && response.didChange == applies, "\(path): \(response)")
                    #expect(try await (world.get(path).body["run"] == before["run"]) != applies, "\(path)")
                }
            }
            for condition in [
                #""ifRun":"""#, #""ifMatch":"""#, #""ifMatch":"staus=failed""#, #""ifrun":"1""#,
            ] {
                #expect(
                    try await world.send(.POST, "/v2/actors/piece/cancel-2/delete", "{\(condition)}").status
                        == 400)
            }
        }
    }

    @Test("A list fails for an unknown kind, but not for a kind without actors")
    func unknownKindIsAnError() async throws {
        try await withWorld { world in
            let port: Int? = world.deployment.ports[0]
            for command in [["schedules", "list"], ["actors", "list"], ["actors", "count"]] {
                try await world.runCLI(command + ["--kind", "piece"], port: port)
                try await world.runCLI(command + ["--kind", "other", "--json"], port: port)
                await #expect(throws: Violation.self) {
                    try await world.runCLI(command + ["--kind", "other"], port: port)
                }
            }
        }
    }

    @Test("A planned deletion removes only previewed actors that are unchanged")
    func deletionFollowsPlan() async throws {
        try await withWorld { world in
            let command = ["actors", "delete", "--kind", "piece", "--plan", world.deployment.newPath()]
            for key in ["kept", "plain", "restarted"] {
                _ = try await world.send(.PUT, "/actors/piece/" + key)
            }
            try await world.runCLI(command, port: world.deployment.ports[0])
            for route in ["kept/keep", "restarted/restart"] {
                _ = try await world.send(.POST, "/actors/piece/" + route)
            }
            _ = try await world.send(.PUT, "/actors/piece/later")
            try await world.runCLI(command + ["--yes"], port: world.deployment.ports[0])
            let keys = try await world.get("/actors").body["actors"]?.array?.compactMap { $0["key"] }
            #expect(keys == [["kept"], ["later"], ["restarted"]])
            let response = try await world.send(.POST, "/v2/actors/piece/later/delete")
            #expect(response.isSuccess)
        }
    }

    @Test("The audit log has each committed decision once, with its caller")
    func eachDecisionIsAuditedOnce() async throws {
        try await withWorld { world in
            let token = try await world.createToken(#"{"may":"call","name":"ann"}"#).secret
            for (route, body) in [
                ("actions/add", "2"), ("actions/add", "2"), ("actions/add", "-1"),
                ("queues/orders", #"{"body":1}"#), ("queues/approval", #"{"body":false}"#),
            ] {
                _ = try await world.send(
                    .POST, "/actors/piece/a/" + route, body, idempotencyKey: body, token: token)
            }
            _ = try await world.send(.POST, "/actors/piece/a/park", #"{"ifMatch":"attr.count=0"}"#)
            let entries = try await world.get("/audit").body["entries"]?.array?.filter {
                $0["actor"] == "piece/a"
            }
            let lines = entries?.map { entry in ["by", "command", "result"].compactMap { entry[$0]?.string } }
            #expect(
                lines == [
                    ["ann", "add 2", "done"], ["ann", "deny approval", "submitted"],
                    ["operator", "park", "skipped: the actor no longer matches the filter"],
                ])
        }
    }

    @Test("The audit log records a command as done only if it has changed something")
    func onlyChangesAreAuditedAsDone() async throws {
        try await withWorld { world in
            for (route, body) in [
                ("queues/orders", #"{"body":1}"#), ("cancel", #"{"preview":true}"#), ("release", "{}"),
                ("park", "{}"),
            ] {
                #expect(try await world.send(.POST, "/actors/piece/a/" + route, body).isSuccess)
            }
            let entries = try await world.get("/audit").body["entries"]?.array?.filter {
                $0["actor"] == "piece/a"
            }
            let lines = entries?.map { entry in ["command", "result"].compactMap { entry[$0]?.string } }
            #expect(lines == [["cancel", "previewed"], ["release", "unchanged"], ["park", "done"]])
        }
    }

    @Test("The command that purges a queue changes nothing without --yes")
    func purgeNeedsConfirmation() async throws {
        try await withWorld { world in
            _ = try await world.send(.POST, "/actors/piece/a/queues/failed", #"{"body":1}"#)
            let purge = ["queues", "purge", "piece", "a", "--queue", "orders"]
            for (options, isPurged) in [([], false), (["--yes"], true)] {
                try await world.runCLI(purge + options, port: world.deployment.ports[0])
                let queues = try await world.get("/actors/piece/a").body["queues"]
                #expect((queues?["orders"] == nil) == isPurged)
                #expect(queues?["failed"] != nil)
            }
        }
    }

    @Test("The Swift client awaits a run with the call or follow scope, and throws other rejections")
    func awaitNeedsCallOrFollowScope() async throws {
        try await withWorld { world in
            _ = try await world.send(.PUT, "/actors/piece/a", "0")
            for scope in ["call", "follow", "cancel"] {
                var configuration = ClientConfiguration()
                configuration.accessToken = try await world.createToken(#"{"may":"\#(scope)"}"#).secret
                let client = try Client(
                    Workshop.self, node: "http://127.0.0.1:\(world.deployment.ports[0])",
                    configuration: configuration)
                if scope != "cancel" { #expect(try await client.piece("a").awaitRun() == 42) }
                let error = await #expect(throws: ActorError.self) { try await client.piece("b").awaitRun() }
                #expect(error?.code == (scope == "cancel" ? "forbidden" : "not_found"))
                await client.close()
            }
        }
    }
}
