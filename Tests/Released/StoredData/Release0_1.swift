// swift-format-ignore-file
// The program that wrote the archive of release 0.1.0, with the upgrade steps of later releases applied.
import Apus
import ApusClient
import ApusNode

enum Release0_1 {
    struct Ledger: DurableActor {
        struct State: DurableState {
            var balance = 0
            var notes: [String] = []
            var last: [String: Double] = [:]
        }
        struct Input: Codable, Sendable { var opening: Int }
        struct Entry: Codable, Sendable { var amount: Int; var text: String? }
        struct Queues: Declarations {
            let entries = CompletableQueue<Entry, Int>(capacity: 50, attempts: 3, visibility: .seconds(1), deadLetter: "refused")
            let refused = Queue<Entry>(name: "refused")
            let later = Queue<String>(retention: .days(400))
        }
        struct Events: Declarations { let changed = Event<Int>(retained: 2) }
        struct Actions: Declarations {
            let add = Action<Int, Int> { turn, amount in
                turn.state.balance += amount
                turn.broadcast(\.changed, turn.state.balance)
                return turn.state.balance
            }
            let note = Action<String, NoOutput> { turn, text in turn.state.notes.append(text) }
            let fail = Action<Int, Int> { _, code in throw ActorError("refused_\(code)", "no", metadata: ["code": "\(code)"]) }
            let balance = Query<Int> { $0.state.balance }
            let slow = AsyncAction<Int, Int> { context, amount in
                let before = try await context.state.balance
                return try await context.turn("add") { turn in turn.state.balance += amount; return turn.state.balance - before }
            }
            let forget = Action<NoInput, NoOutput> { turn in turn.destroy(); return NoOutput() }
        }
        var options: ActorOptions { ActorOptions(idle: .seconds(5), actionTimeout: .seconds(20), retainedIterations: 5) }
        func onCreate(_ turn: inout Turn<Self>, input: Input?) throws { turn.state.balance = input?.opening ?? 0 }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("entries") { loop in
                let entry = try await loop.next("wait", from: \.entries)
                try await loop.turn("book", answering: entry) { turn in
                    turn.state.balance += entry.body.amount
                    if let text = entry.body.text { turn.state.notes.append(text) }
                    return turn.state.balance
                }
            }
        }
    }

    struct Journey: DurableActor {
        enum Stage: String, Codable, Sendable { case begun, paid, waiting, done }
        struct State: DurableState { var stage = Stage.begun; var total = 0; var log: [String] = [] }
        struct Queues: Declarations { let go = Queue<Bool>() }
        struct Actions: Declarations { let stage = Query<Stage> { $0.state.stage } }
        func run(_ workflow: inout Workflow<Self>) async throws {
            let id = workflow.key.description
            let (a, b) = try await workflow.join(
                "prices", Branch("hotel") { try await $0.step("ask") { 40 } }, Branch("train") { try await $0.step("ask") { 2 } })
            let sum = try await workflow.forEach("more", over: [1, 2, 3], limit: 2) { branch, item in
                try await branch.step("price") { item }
            }.reduce(a + b, +)
            try await workflow.reversible("pay", input: NoInput(), retry: .upTo(3), timeout: .seconds(5)) { _, _ in "receipt-\(sum)" } commit: { turn, receipt in
                turn.state.stage = .paid; turn.state.total = sum; turn.state.log.append(receipt)
            } rollback: { _, _ in } rollbackCommit: { _, _ in }
            try await workflow.call("book", \Kinds.ledger, "shared") { $0.add(sum) }
            try await workflow.send("tell", Ledger.Entry(amount: 1, text: id), to: \.entries, of: \Kinds.ledger, "shared")
            try await workflow.sleep("pause", for: .milliseconds(50))
            let drawn = workflow.random(in: 1...6), name = workflow.uuid()
            try await workflow.turn("wait") { turn in turn.state.stage = .waiting; turn.state.log.append("\(drawn) \(name)") }
            let first = try await workflow.race(
                "go-or-give-up", Branch("go") { try await $0.next("signal", from: \.go).body },
                Branch("give-up") { branch in try await branch.sleep("long", for: .days(3_650)); return false })
            let rounds = try await workflow.loop("rounds", state: 0) { loop, count in
                count = try await loop.step("count") { [count] in count + 1 }
                return count == 3 ? LoopStep.done(count) : .again
            }
            let outcome = try await workflow.attempt("optional", rollback: true) { scope in
                try await scope.step("never", retry: .never) { () -> Int in throw Unretryable("not today") }
            }
            let failed = if case .failure = outcome { true } else { false }
            try await workflow.turn("end") { turn in
                turn.state.stage = .done; turn.state.log.append("\(first) \(rounds) \(failed)")
            }
        }
    }

    struct Kinds: Registry { let ledger = Ledger(); let journey = Journey() }

    struct Program: ReleasedProgram {
        static let environment: [String: String] = [:]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node)) }

        static func check(_ client: Client<Kinds>) async throws {
            for n in 0..<20 {
                let ledger = client.ledger("l\(n)", "ü/\(n)")
                let snapshot = try await ledger.snapshot()
                expect(snapshot.state.balance == n + 112 && snapshot.state.notes == ["five", "a note"], "ledger \(n): \(snapshot.state)")
                do { _ = try await ledger.fail(3); expect(false, "fail") } catch let error as ActorError { expect(error.code == "refused_3", "\(error)") }
                for try await total in ledger.events(\.changed) { expect(total == n + 100, "retained event \(total)"); break }
                let journey = client.journey("j\(n)")
                expect(try await journey.stage() == (n < 5 ? .done : .waiting), "journey \(n)")
                if n >= 5 { try await journey.send(true, to: \.go) }
                while try await journey.stage() != .done { try await Task.sleep(for: .milliseconds(20)) }
                let state = try await journey.snapshot().state
                expect(state.total == 48 && state.log.count == 3 && state.log[0] == "receipt-48" && state.log[2] == "true 3 true", "journey \(n): \(state)")
            }
            expect(try await client.ledger("shared").balance() == 20 * 49, "shared \(try await client.ledger("shared").balance())")
            await client.close()
        }
    }
}
