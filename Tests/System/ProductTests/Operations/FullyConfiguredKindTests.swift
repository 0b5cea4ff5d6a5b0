import Apus
import ApusBase
import ApusCLI
import ArgumentParser
import Foundation
import NIOHTTP1
import Testing

/// A kind with a value other than the default for every option.
private struct Vault: DurableActor {
    struct State: DurableState { var total: Int = 0 }
    struct SearchAttributes: Declarations { let total = SearchAttribute { $0.total } }
    struct Events: Declarations { let added = Event<Int>(retained: 2) }
    struct Queues: Declarations {
        let jobs = Queue<String>(
            formerly: "tasks", capacity: 50, messageBytesMax: 1_000, attempts: 2, visibility: .seconds(1),
            deadLetter: "letters", retention: .days(7))
        let letters = Queue<String>()
        let unread = Queue<String>()
    }
    struct Actions: Declarations {
        let add = Action<Int, NoOutput>(formerly: "increase") { turn, amount in
            turn.state.total += amount
            try turn.db.execute("INSERT INTO entry VALUES (\(amount))")
            turn.broadcast(\.added, amount)
            turn.append(amount, to: turn.definition.entries)
        }
        let misdirect = Action<NoInput, NoOutput> { turn in
            turn.send("lost", to: \.jobs, of: \Vaults.vault, "absent")
        }
    }

    let entries: DurableStream<Int> = DurableStream("entries")
    let options: ActorOptions = ActorOptions(
        creation: .explicit, idle: .seconds(5), actionTimeout: .minutes(2), retainedIterations: 3,
        historyMax: 10_000, historyBytesMax: 8 << 20, turnTimeout: .minutes(2), uploadBytesMax: 1 << 20,
        failedRollbacks: .retry,
        updatesDatabaseInBackground: true, secureDelete: true)
    let retention: RetentionPolicy = RetentionPolicy(
        completed: .days(30), failed: .days(30), cancelled: .days(30), idle: .days(60), from: .endOfRun,
        deletesAwaitingApproval: true)
    let connectionOptions: ConnectionOptions = ConnectionOptions(
        gracePeriod: .minutes(1), connectionsMax: 10, signalsPerSecond: 10, replayEventsMax: 10)
    let migrations: [SQL] = ["CREATE TABLE entry (amount INTEGER)"]
    let formerNames: [FormerName] = [.schedule("interest", formerly: "fee")]
    let webhooks: [Webhook<Self>] = [
        Webhook("jobs", to: \.jobs, signature: .hmacSHA256(header: "Signature", secrets: ["secret"])) {
            WebhookMessage(try $0.decode(String.self), key: ["a"], eventID: $0.query("event") ?? "")
        }
    ]

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) {
        turn.schedule(every: .days(1), named: "daily", missed: .all, overlap: .queue) { $0.add(1_000) }
    }

    func onConnect(_ turn: inout Turn<Self>, _ connection: inout ActorConnection<Self>, parameters: NoInput) {
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.step("open") {}
        try await workflow.consume("jobs", from: \.jobs) { (scope, job) -> Void in
            try await scope.reversible("work", input: NoInput()) { _, _ in
                if job.body == "stuck" { throw RetryAfter(.hours(1), "the service is down") }
            } rollback: { _, _ in
            }
        }
    }
}

private struct Vaults: Registry {
    let vault: Vault = Vault()
}

@Suite("Operators' commands for a kind that has all options set", .timeLimit(.minutes(10)))
struct FullyConfiguredKindTests {
    /// A command line, and the value that a member of the actor's description has afterward.
    private typealias Line = (command: String, effect: (member: String, value: String)?)

    /// `runs list` is another name for `actors list`.
    private static let otherCommands: Set<String> = ["runs list"]

    private static let script: [Line] = [
        ("actors create vault a", ("run.status", "waiting")),
        ("actors call vault a --action add --input 1", ("state.total", "1")),
        ("backup create --to @/backups", nil),
        ("actors export vault a @/a.sqlite", nil),
        ("actors call vault a --action add --input 2", ("state.total", "3")),
        ("actors restore vault a --from @/backups --yes", ("state.total", "1")),
        ("actors call vault a --action add --input 4", ("state.total", "5")),
        ("actors restore vault a --from @/backups --undo --yes", ("state.total", "3")),
        ("actors import vault a @/a.sqlite", nil),
        ("sql vault a --write ANALYZE", nil),
        ("actors export --kind vault @/export", nil),
        ("actors list vault", nil), ("actors count --kind vault", nil), ("actors show vault a", nil),
        ("actors park vault a", ("run.status", "parked")),
        ("actors release vault a", ("run.status", "waiting")),
        ("actors keep vault a", ("kept", "true")), ("actors unkeep vault a", ("kept", "null")),
        ("schedules list", nil), ("schedules pause vault a --name daily", nil),
        ("schedules run vault a --name daily", ("state.total", "1003")),
        ("schedules resume vault a --name daily", nil), ("schedules show vault a", nil),
        ("schedules cancel vault a --name daily", ("schedules", "null")),
        ("actors call vault a --action misdirect", nil), ("queues undelivered", nil),
        ("queues resend vault a", nil), ("queues discard vault a --yes", ("undelivered", "null")),
        (#"queues send vault a --queue unread --body "x""#, ("queues.unread", "1")),
        ("queues show vault a --queue unread", nil),
        ("queues cancel vault a --queue unread --message 999999", ("queues.unread", "1")),
        ("queues purge vault a --queue unread --yes", nil),
        (#"queues send vault a --queue jobs --body "stuck""#, ("run.status", "retrying")),
        ("runs stuck", nil), ("runs retry vault a", ("run.status", "retrying")),
        ("queues skip vault a", ("queues.letters", "1")),
        ("queues redeliver vault a --queue letters --repeat *", ("run.status", "retrying")),
        ("runs complete vault a", ("run.status", "waiting")),
        ("runs pause vault a", ("run.status", "paused")), ("runs resume vault a", ("run.status", "waiting")),
        (#"queues send vault a --queue jobs --body "stuck""#, ("run.status", "retrying")),
        ("runs fail vault a", nil), ("runs recover vault a", nil),
        ("runs owed vault a", nil), ("runs resolve vault a --all --reason unused", nil),
        ("runs rewind vault a --to open --repeat * --messages redeliver --yes", nil),
        ("runs restart vault a --repeat * --messages redeliver", nil),
        ("runs show vault a", nil), ("runs save @/runs", nil),
        ("runs cancel vault a --rollback", ("run.status", "cancelled")),
        ("!runs await vault a", nil), ("!runs watch vault a", nil),
        ("actors delete vault a --abandon --yes", ("error.code", "not_found")),
    ]

    @Test("Every command works, whether the actor is awake or hibernated", arguments: [false, true])
    func everyCommandWorks(hibernates: Bool) async throws {
        let deployment = try Deployment(nodes: 1, idleTimeout: .seconds(5))
        deployment.registry = Vaults()
        let world = World(deployment, isReference: false)
        let folder: String = deployment.newPath()
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try await deployment.bootstrap()
        for line in Self.script {
            // A command that reports the end of a cancelled run has the exit status 1.
            let mustFail: Bool = line.command.hasPrefix("!")
            let words: [String] = line.command.trimmingPrefix("!").split(separator: " ").map {
                $0.replacingOccurrences(of: "@", with: folder)
            }
            let hasFailed: Bool = (try? await world.runCLI(words, port: deployment.ports[0])) == nil
            #expect(hasFailed == mustFail, "\(line.command)")
            try await deployment.advance(by: hibernates ? .seconds(20) : .milliseconds(1))
            guard let effect = line.effect else { continue }
            var value: JSONValue = try await world.get("/v2/actors/vault/a").body
            for name in effect.member.split(separator: ".") { value = value[String(name)] ?? .null }
            #expect(value.string ?? value.description == effect.value, "\(line.command)")
        }
        await deployment.remove()
    }

    @Test("The script contains every command for actors, runs, schedules and queues")
    func scriptHasEveryCommand() {
        let groups =
            OperatorCommand.configuration.groupedSubcommands.flatMap(\.subcommands)
            + OperatorCommand.configuration.ungroupedSubcommands
        var names: Set<String> = []
        for group in groups where ["actors", "runs", "schedules", "queues"].contains(group._commandName) {
            names.formUnion(
                group.configuration.subcommands.map { "\(group._commandName) \($0._commandName)" })
        }
        let used: [String] = Self.script.map {
            $0.command.trimmingPrefix("!").split(separator: " ").prefix(2).joined(separator: " ")
        }
        #expect(names.subtracting(used) == Self.otherCommands)
    }
}
