// swift-format-ignore-file
// The program that wrote the archive of release 0.2.0, with the upgrade steps of later releases applied.
import Apus
import ApusClient
import ApusHTTP
import ApusNode
import Foundation
import Synchronization

enum Release0_2 {
    static let past = Date(timeIntervalSince1970: 1_000_000_000.25), far = Date(timeIntervalSince1970: 32_503_680_000)
    static let ages = Duration.days(73_000)
    /// The keys of the jobs that run the code of the second deploy. As with a real deploy, no history records the change.
    static let deployedJobs = Mutex<Set<[String]>>([])

    struct Library: DurableActor {
        enum Shelf: String, Codable, Sendable { case new, old }
        struct Book: Codable, Sendable, Equatable {
            var title: String, price = Decimal(string: "12.50")!, shelf = Shelf.old, added = past, cover = Data([0, 255, 7])
            var tags = ["ü", "b"], code = UUID(uuidString: "00000000-0000-4000-8000-000000000007")!, note: String?
        }
        let migrations: [SQL] = [
            "CREATE TABLE books (id INTEGER PRIMARY KEY, title TEXT UNIQUE, price TEXT, shelf TEXT, added TEXT, cover BLOB, tags TEXT, code TEXT)",
            "ALTER TABLE books ADD COLUMN note TEXT; CREATE VIRTUAL TABLE words USING fts5(title)",
        ]
        struct Actions: Declarations {
            let add = Action<[Book], Int64> { turn, books in
                var last = StatementResult()
                for b in books {
                    let values: SQL = "\(b.title), \(b.price), \(b.shelf), \(b.added), \(b.cover), \(b.tags), \(b.code), \(b.note as String?)"
                    do { last = try turn.db.execute("INSERT INTO books VALUES (NULL, \(values))") }
                    catch let error as DatabaseError where error.reason == .constraint { throw ActorError("twice", error.message) }
                    try turn.db.execute(SQL(text: "INSERT INTO words VALUES (?)", parameters: [.text(b.title)]))
                }
                return last.lastRowID * Int64(last.changedRows)
            }
            let books = Query<[Book]> { try $0.db.query(Book.self, "SELECT * FROM books ORDER BY id") }
            let migrated = Query<Bool> { try $0.db.rows("PRAGMA user_version").first?["user_version"] == SQLValue.integer(2) }
            let search = AsyncAction<String, Int?> { try await $0.db.first(Int.self, "SELECT count(*) FROM words WHERE words MATCH \($1)") }
        }
        func authorize(_ caller: Caller, _ request: AccessRequest) throws -> Bool {
            if request.key.parts == ["closed"] { throw ActorError("closed", "not for \(caller.name ?? "strangers")") }
            return request.key.parts != ["secret"] || request.operation != .action("books") || caller.isOperator
        }
    }

    struct Desk: DurableActor {
        struct State: DurableState { var rung: [String: Timestamp] = [:] }
        struct Actions: Declarations {
            let ring = Action<String, NoOutput> { turn, name in turn.state.rung[name] = turn.scheduledAt }
            let sweep = AsyncAction<NoInput, NoOutput> { context in
                try await context.turn { [at = context.scheduledAt] in $0.state.rung["sweep"] = at }
            }
            let now = Action<String, String> { turn, name in turn.schedule(after: .zero) { $0.ring(name) } }
            let plan = Action<NoInput, NoOutput> { turn in
                turn.schedule(at: far, named: "far", missed: .all) { $0.ring("far") }
                turn.schedule(at: Timestamp(past), named: "past") { $0.ring("past") }
                turn.schedule(every: ages, missed: .none, overlap: .queue) { $0.sweep() }
                turn.schedule(cron: "30 2 29 2 *", timeZone: "Europe/Berlin", named: "leap") { $0.ring("leap") }
                for name in ["gone", "ended"] { turn.schedule(after: ages, named: name) { $0.ring(name) } }
                turn.cancelSchedule("gone")
            }
        }
    }

    struct Archive: DurableActor {
        struct Item: Defaulted, Equatable { var text = "", seen = past, marks = 0 }
        struct State: DurableState { var items: [Item] = [], changed: Timestamp? }
        struct Events: Declarations { let marked = Event<Date>(retained: 1) }
        struct Actions: Declarations {
            let store = Action<[Item], NoOutput> { turn, items in turn.state.items = items }
            let mark = Action<Int, Date> { turn, index in
                turn.state.items[index].marks += 1; turn.state.changed = turn.now; turn.broadcast(\.marked, far)
                return turn.state.items[index].seen
            }
        }
        var options: ActorOptions { ActorOptions(turnTimeout: .seconds(20)) }
    }

    /// Its key says what is done to it from outside. Its state stands in for a deploy and for a service that is mended.
    struct Job: DurableActor {
        typealias Declined = StoredJob.Declined
        enum Signal: Sendable { case go(Message<Int, Never>), at(Message<Date, Never>) }
        typealias Input = Int
        struct State: DurableState { var begun = 0, isDeployed = false, failures: [String] = [] }
        struct Queues: Declarations { let go = Queue<Int>(); let at = Queue<Date>() }
        struct Actions: Declarations {
            let deploy = Action<NoInput, NoOutput> { turn in turn.state.isDeployed = true; Job.markDeployed(turn.key.parts) }
        }
        static func markDeployed(_ key: [String]) { deployedJobs.withLock { _ = $0.insert(key) } }
        func onWake(_ turn: inout Turn<Self>) throws { if turn.state.isDeployed { Job.markDeployed(turn.key.parts) } }
        func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) throws {
            switch failure.subject {
            case .step(let step): turn.state.failures.append(step)
            case .run: turn.state.failures.append("run")
            default: turn.state.failures.append("other")
            }
        }
        func run(_ workflow: inout Workflow<Self>) async throws -> Int {
            let key = workflow.key.parts, isDeployed = deployedJobs.withLock { $0.contains(key) }
            let isBroken = key[0].hasPrefix("failed") && !isDeployed
            var sum = try workflow.input ?? 0
            if isDeployed { try await workflow.removed("letter", was: .step) } else { try await workflow.step("letter") {} }
            sum += 1_000 * (try await workflow.version("stored", latest: 3))
            if isDeployed { sum += 100 * (try await workflow.version("added", latest: 2)) }
            try await workflow.turn("begin") { $0.state.begun += 1 }
            try await workflow.step("service", retry: .upTo(2)) { attempt in
                if isBroken { throw Unretryable("away for \(attempt.actor)") }
                if attempt.number == 1 && !isDeployed { throw RetryAfter(.zero) }
            }
            do { try await workflow.step("card") { () -> Void in throw Declined(code: 10) } }
            catch let failure as StepFailure { sum += failure.error(as: Declined.self)?.code ?? 0 }
            try await workflow.reversible("book", input: NoInput()) { _, _ in 1 } rollback: { _, _ in }
            try await workflow.sleep("over", until: past)
            switch try await workflow.next("wait", from: .queue(\.go, Signal.go), .queue(\.at, Signal.at), within: ages) {
            case .go(let message)?: return sum + message.body
            case .at(let message)?: return message.body == far ? -sum : 0
            case nil: try await workflow.sleep("never", until: far); return 0
            }
        }
    }

    struct Parent: DurableActor {
        struct Report: Codable, Sendable, Equatable { var sum: Int, cancelled: String, at: Date }
        func run(_ workflow: inout Workflow<Self>) async throws -> Report {
            let name = workflow.key.parts[0]
            try await workflow.forEach("children", over: ["awaited", "cancelled", "left"]) { branch, child in
                try await branch.start("start", \Kinds.job, name, child, input: 20, endOfParent: child == "left" ? .cancels : .isIgnored)
            }
            let sum = try await workflow.awaitRun("sum", \Kinds.job, name, "awaited", within: ages)
            try await workflow.cancelRun("cancel", \Kinds.job, name, "cancelled", rollback: true)
            var code = ""
            do { _ = try await workflow.awaitRun("end", \Kinds.job, name, "cancelled") } catch let error as ActorError { code = error.code }
            return Report(sum: sum ?? 0, cancelled: code, at: past)
        }
    }

    /// Calls the node whose address it is sent, as it would call a service.
    struct Courier: DurableActor {
        struct Output: Codable, Sendable { var output: String }
        struct State: DurableState { var trips: [[Int]] = [] }
        struct Queues: Declarations { let nodes = Queue<String>() }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.loop("trips") { loop in
                let nodes = try await loop.batch("wait", from: .queue(\.nodes) { $0.body }, upTo: 1)
                try await loop.step("call", retry: .upTo(2)) { [desk = nodes[0] + "/actors/desk/visited"] in
                    var seen = [try await HTTP.put(desk, json: NoInput()).status]
                    seen.append(try await HTTP.post(desk + "/actions/now", json: "visit").json(Output.self).output.isEmpty ? 0 : 1)
                    seen.append(try await HTTP.get(desk, headers: ["X-Request-Id": "7"]).header("x-request-id").flatMap { Int($0) } ?? 0)
                    do { try await HTTP.patch(desk, json: 1, headers: ["Idempotency-Key": "patch"]) } catch let error as HTTPStatusError { seen.append(error.status) }
                    seen.append(try await HTTP.delete(desk, timeout: .seconds(20)).status)
                    do { seen.append(try await HTTP.send(HTTPCall("GET", desk)).status) } catch is HTTPCallError { seen.append(0) }
                    return seen
                } commit: { turn, seen in turn.state.trips.append(seen) }
                return try await loop.read("count", \.trips.count) == 2 ? .done : .again
            }
        }
    }

    struct Kinds: Registry {
        let library = Library(), desk = Desk(), archive = Archive(), job = Job(), parent = Parent(), courier = Courier()
    }

    struct Program: ReleasedProgram {
        static let environment: [String: String] = [:]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node), node) }

        static func until(_ what: String, _ holds: () async throws -> Bool) async throws {
            for _ in 0..<3_000 { if (try? await holds()) == true { return }; try await Task.sleep(for: .milliseconds(20)) }
            print("WRONG never: \(what)"); exit(1)
        }
        static func wait<Kind>(_ actor: ActorReference<Kind>, _ status: String) async throws {
            try await until("\(actor.address) is \(status)") { try await actor.snapshot().run?.status == status }
        }
        static func refusal(_ body: () async throws -> Void) async -> String {
            do { try await body(); return "" } catch { return (error as? ActorError)?.code ?? (error as? RunFailure).map { _ in "run" } ?? "\(error)" }
        }
        static let books = (0..<150).map { Library.Book(title: "book \($0) of \($0 % 3 == 0 ? "swifts" : "owls")", note: $0 == 1 ? "ö" : nil) }
        static let items = (0..<200).map { Archive.Item(text: "item \($0) of a state that is larger than a page") }
        static let trip = [201, 1, 7, 405, 200, 404]

        static func check(_ client: Client<Kinds>, _ node: String) async throws {
            let library = client.library("city"), desk = client.desk("d"), archive = client.archive("a")
            expect(try await library.books() == books, "books")
            expect(try await library.migrated(), "migrations")
            expect(await refusal { _ = try await library.add([books[0]]) } == "twice", "unique index")
            expect(try await library.add([.init(title: "more swifts")]) == 151, "one more book")
            expect(try await library.search("swifts") == 51, "search")
            expect(await refusal { _ = try await client.library("secret").books() } == "forbidden", "authorize by false")
            expect(await refusal { _ = try await client.library("closed").books() } == "closed", "authorize by an error")

            var marked = items; marked[3].marks = 2; marked[199].marks = 1
            let stored = try await archive.snapshot().state
            expect(stored.items == marked && stored.changed.map { Date($0) > past } == true, "large state")
            for try await date in archive.events(\.marked) { expect(date == far, "retained date \(date)"); break }
            expect(try await archive.mark(0) == past, "mark"); marked[0].marks = 1
            expect(try await archive.snapshot().state.items == marked, "large state, changed")

            let schedules = try await desk.schedules().sorted { $0.name < $1.name }
            expect(schedules.map { "\($0.name) \($0.action)" } == ["far ring", "leap ring", "sweep sweep"], "\(schedules)")
            expect(schedules.contains { $0.expression == "once" && Date($0.next) == far }, "\(schedules)")
            expect(schedules.contains { $0.expression == "30 2 29 2 *" && $0.timeZone == "Europe/Berlin" }, "\(schedules)")
            let firings = try await desk.firings(), rung = try await desk.snapshot().state.rung
            expect(firings.contains { $0.schedule == "past" && $0.status == "completed" && $0.due <= $0.startedAt } && rung["past"] != nil, "\(firings)")
            expect(try await desk.steer(.unschedule(name: "far")).changed, "unschedule")

            for (name, status, commands) in [("done", "completed", ""), ("paused", "paused", "pause"), ("cancelled", "cancelled", "cancel"),
                                             ("rewound", "waiting", "rewind"), ("restarted", "waiting", "restart"), ("failed", "failed", "")] {
                let job = try await client.job(name).snapshot(), given = job.run?.steering ?? []
                expect(job.run?.status == status && job.run?.explanation != "" && given.map(\.command).joined() == commands, "\(name): \(job)")
                expect(given.allSatisfy { $0.by == "ada" } && job.state.begun == (name.hasPrefix("re") ? 2 : 1), "\(name): \(job)")
            }
            expect(try await HTTP.get(node + "/actors/job/restarted/history?run=previous").text.contains("letter"), "the run before")
            expect(try await client.job("failed").snapshot().state.failures == ["service", "run"], "onFailure")
            for name in ["failed", "cancelled"] { expect(await refusal { try await client.job(name).awaitRun() } == "run", "end of \(name)") }
            expect(await refusal { try await client.job("parked").deploy() } == "parked", "parked")
            let released: SteeringOutcome = try await client.job("parked").steer(.release)
            expect(released.changed, released.detail)
            expect(try await client.job.steer(.resume).changed == 1, "resume")
            for name in ["failed", "failed2"] { try await client.job(name).deploy() }
            let report: SteeringReport = try await client.job.steer(.recover, status: ["failed"], by: "bob") { _, _ in }
            expect(report.changed == 2 && report.unchanged == 0 && report.refused.isEmpty, "\(report)")
            try await client.job("dated").send(far, to: \.at)
            for name in ["waiting", "deployed", "parked", "rewound", "restarted", "failed", "failed2"] { try await client.job(name).send(1, to: \.go) }
            for (name, sum) in [("done", 3_031), ("waiting", 3_031), ("dated", -3_030), ("deployed", 3_131), ("paused", 3_031), ("parked", 3_031),
                                ("rewound", 3_031), ("restarted", 3_031), ("failed", 3_131), ("failed2", 3_131)] {
                try await wait(client.job(name), "completed")
                let output = try await client.job(name).awaitRun()
                expect(output == sum, "\(name) returns \(output)")
            }

            try await client.job("p", "awaited").send(1, to: \.go)
            for name in ["p", "ended"] {
                try await wait(client.parent(name), "completed")
                let report = try await client.parent(name).awaitRun()
                expect(report == .init(sum: 3_031, cancelled: "run_cancelled", at: past), "\(name): \(report)")
                for child in ["cancelled", "left"] { try await wait(client.job(name, child), "cancelled") }
            }
            try await client.courier("c").send(node, to: \.nodes)
            try await wait(client.courier("c"), "completed")
            expect(try await client.courier("c").snapshot().state.trips == [trip, trip], "trips")
            await client.close()
        }
    }
}

/// A stored error has the name of its type, so this type stays outside the namespace.
enum Job {
    struct Declined: RetryAdvising, Codable { var code: Int; var retryAdvice: RetryAdvice { .never } }
}
typealias StoredJob = Job
