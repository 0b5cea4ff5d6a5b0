// swift-format-ignore-file
// The program that wrote the archive of release 0.6.0, with the upgrade steps of later releases applied.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation

enum Release0_6 {
    static let isFirstDeploy = false

    // MARK: Waits for a condition

    /// Its result is the level that it read at its start, and the outcome of its first wait.
    struct Gate: DurableActor {
        struct Input: Codable, Sendable { var seconds: Int }
        struct State: DurableState { var level = 0, isPastFirstWait = false }
        struct Actions: Declarations { let set = Action<Int, NoOutput> { turn, level in turn.state.level = level } }
        let options = ActorOptions(creation: .explicit)
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let seconds = try workflow.requiredInput.seconds, level = try await workflow.read("level") { $0.level }
            if isFirstDeploy { try await workflow.wait("former") { $0.level == 0 } } else { try await workflow.removed("former", was: .wait) }
            let isMet = try await workflow.wait("first", within: .seconds(seconds)) { $0.level == 1 }
            try await workflow.turn("note") { $0.state.isPastFirstWait = true }
            try await workflow.wait("second") { $0.level == 2 }
            return "\(level) \(isMet)"
        }
    }

    struct Seats: DurableActor {
        struct State: DurableState { var free = 2, seated: [Int] = [] }
        struct Actions: Declarations { let add = Action<Int, NoOutput> { turn, count in turn.state.free += count } }
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.forEach("guests", over: Array(0..<5)) { (branch, guest) -> Void in
                try await branch.wait("seat") { $0.free > 0 } commit: { $0.state.free -= 1; $0.state.seated.append(guest) }
            }
        }
    }

    // MARK: Backlogs and undelivered messages

    /// It reads no message before `open`. Until it is created, messages to it return to their senders.
    struct Inbox: DurableActor {
        struct State: DurableState { var isOpen = false, read: [Int] = [], rings = 0 }
        struct Queues: Declarations { let letters = Queue<Int>(capacity: 3) }
        struct Actions: Declarations {
            let open = Action<NoInput, NoOutput> { turn in turn.state.isOpen = true }
            let ring = Action<NoInput, NoOutput> { turn in turn.state.rings += 1 }
        }
        let options = ActorOptions(creation: .explicit)
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.wait("open") { $0.isOpen }
            try await workflow.loop("letters") { loop in
                let letters = try await loop.batch("take", from: \.letters, upTo: 50).map(\.body)
                try await loop.turn("keep") { $0.state.read += letters }
            }
        }
    }

    /// Sends the numbers from 1, then an urgent 0 twice under one key, and then a call, to the inbox with its own key.
    struct Sender: DurableActor {
        struct Actions: Declarations {
            let post = Action<Int, NoOutput> { turn, count in
                for number in 1...count { turn.send(number, to: \.letters, of: \Kinds.inbox, turn.key) }
                for _ in 1...2 { turn.send(0, to: \.letters, of: \Kinds.inbox, turn.key, priority: 9, deduplicationKey: "urgent") }
                turn.call(\Kinds.inbox, turn.key) { $0.ring() }
                if turn.key.parts[0] == "destroyed" { turn.destroy() }
            }
        }
    }

    // MARK: Values, remote steps with limits, and described errors

    struct Values: Codable, Sendable, Equatable {
        var price: Decimal, at: Date, content: Data, tags: Set<String>, weights: [String: [Double]]
        static let sample = Values(
            price: Decimal(string: "1.234567890123456789")!, at: Date(timeIntervalSinceReferenceDate: 820_454_399.999999),
            content: Data([0x89, 0x50, 0, 0xFF]), tags: ["a", "b", "c", "d", "e"], weights: ["x": [0.1, 2], "y": [], "z": [1e-7]])
    }
    struct Texts: Codable, Sendable { var price: String, at: String, content: String }

    struct Shelf: DurableActor {
        struct State: DurableState { var values: Values?, lines: [String] = [] }
        struct Actions: Declarations {
            let keep = Action<Values, Values> { turn, values in turn.state.values = values; return values }
            let echo = Action<Texts, Texts> { _, texts in texts }
            let add = Action<String, NoOutput> { turn, line in turn.state.lines.append(line) }
        }
    }

    struct Scene: Codable, Sendable { var file: Blob, values: Values }

    /// Its key is a tenant and a name. The tasks `draft` and `polish` are for client.py.
    struct Render: DurableActor {
        struct Queues: Declarations { let scenes = Queue<Scene>() }
        let render = RemoteTask<Scene, String>("render"), preview = RemoteTask<Scene, String>("preview")
        let draft = RemoteTask<Scene, Scene>("draft"), polish = RemoteTask<Scene, String>("polish")
        let options = ActorOptions(uploadBytesMax: 1 << 20)
        func run(_ workflow: inout Workflow<Self>) async throws -> String {
            let scene = try await workflow.blobs.own(workflow.next("scene", from: \.scenes).body), tenant = workflow.key.parts[0]
            let limit = StepLimit.concurrency("gpu/\(tenant)", 1).and(.rate("gpu", 1_000, per: .seconds(1)))
            if tenant == "python" {
                let drafted = try await workflow.step("draft", on: draft, input: scene, limit: limit)
                return try await workflow.step("polish", on: polish, input: drafted, limit: limit)
            }
            return try await workflow.step("render", on: tenant == "unserved" ? preview : render, input: scene, limit: limit, retry: .upTo(1))
        }
    }

    struct Declined: LocalizedError { var errorDescription: String? { "The card has " + "expired." } }
    struct Payment: DurableActor {
        func run(_ workflow: inout Workflow<Self>) async throws {
            try await workflow.sleep("past", until: workflow.now - .days(1))
            try await workflow.step("charge", retry: .never) { () -> Void in throw Declined() }
        }
    }

    struct Kinds: Registry { let gate = Gate(), seats = Seats(), inbox = Inbox(), sender = Sender(), shelf = Shelf(), render = Render(), payment = Payment() }

    /// These names only have to compile.
    static func otherNames(_ part: FormPart) throws -> ([String?], [ActorError.Code]) { ([try part.validatedText(), part.transferEncoding], [.suspectJob, .runBlocked]) }

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken, "APUS_JOB_LEASE_SECONDS": "10"]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(Client(Kinds.self, node: node, configuration: configuration)) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func until(_ what: String, _ holds: () async throws -> Bool) async throws {
            let end = ContinuousClock.now + .seconds(45)
            while ContinuousClock.now < end { if (try? await holds()) == true { return }; try await Task.sleep(for: .milliseconds(50)) }
            print("WRONG never: \(what)"); exit(1)
        }
        static var configuration: ClientConfiguration {
            var configuration = ClientConfiguration()
            configuration.accessToken = operatorToken
            return configuration
        }
        static func ask(_ method: String, _ path: String, _ body: String = "") async throws -> RawJSON {
            let call = HTTPCall(method, node + path, headers: ["Authorization": "Bearer \(operatorToken)"], body: Array(body.utf8))
            return RawJSON(bytes: try await HTTP.send(call).body) ?? .null
        }
        static func sendersWithUndelivered() async throws -> [String] {
            let actors = try await ask("GET", "/actors?attention=undelivered")["actors"]?.elements ?? []
            return actors.map { "\($0["kind"]?.string ?? "")/\($0["key"]?.elements?.first?.string ?? "")" }.sorted()
        }
        static func start(_ register: (inout RemoteWorker) -> Void) throws {
            var worker = try RemoteWorker(nodes: [node], configuration: configuration)
            worker.drainTimeout = .seconds(1)
            register(&worker)
            Task { [worker] in do { try await worker.run(handlesSignals: false) } catch { expect(false, "the worker: \(error)") } }
        }

        /// The number of letters from each sender. A description shows only the last 100 undelivered ones.
        static let letters = ["full": 40, "many": 120, "destroyed": 2, "unwanted": 2, "late": 2]
        static let senders = ["apus-undelivered/destroyed", "sender/late", "sender/many", "sender/unwanted"]

        static func check(_ client: Client<Kinds>) async throws {
            same(try await client.shelf("a/b, c").snapshot().state.values, .sample, "stored values")
            let shelf = try await ask("GET", "/v2/actors/shelf/~/escaped/a~2Fb~2C~20c")
            same(shelf["state"]?["values"]?["at"]?.string, "2026-12-31T23:59:59.999999Z", "a date at an escaped path")
            for path in ["", "/history"] {
                expect(try await ask("GET", "/v2/actors/payment/p\(path)").description.contains("The card has expired."), "an error's description in p\(path)")
            }
            try await checkMessages(client); try await checkRemoteSteps(client); try await checkWaits(client)
        }

        static func checkWaits(_ client: Client<Kinds>) async throws {
            same(try await client.gate("waiting").snapshot().state.isPastFirstWait, false, "an unmet condition")
            try await client.gate("waiting").set(1)
            for (name, wanted) in [("waiting", "0 true"), ("met", "0 true"), ("expired", "0 false"), ("overdue", "0 false")] {
                try await until("gate \(name) continues") { try await client.gate(name).snapshot().state.isPastFirstWait }
                try await client.gate(name).set(2)
                try await until("gate \(name) completes") { try await client.gate(name).snapshot().run?.runStatus == .completed }
                same(try await client.gate(name).awaitRun(), wanted, "gate \(name)")
            }
            let seats = client.seats("s"), history = "/v2/actors/seats/s/history"
            var page = try await ask("GET", history + "?paged=true&limit=2"), count = page["entries"]?.elements?.count ?? 0
            while let next = page["next"]?.string, count < 100 {
                page = try await ask("GET", history + "?paged=true&limit=2&after=\(next)")
                count += page["entries"]?.elements?.count ?? 100
            }
            same(count, try await ask("GET", history)["entries"]?.elements?.count, "the entries of a paged history")
            same(try await seats.snapshot().state.seated.count, 2, "the commits of waits")
            try await seats.add(4); try await until("all guests sit") { try await seats.snapshot().run?.runStatus == .completed }
            let state = try await seats.snapshot().state
            same(state.seated.sorted(), [0, 1, 2, 3, 4], "the guests"); same(state.free, 1, "the free seats")
        }

        static func checkMessages(_ client: Client<Kinds>) async throws {
            same(try await sendersWithUndelivered(), senders, "the senders of undelivered messages")
            same(try await ask("POST", "/v2/actors/inbox/full/queues/letters", #"{"body":-1}"#)["error"]?["code"]?.string, "full", "a client at a full queue")
            for name in ["many", "late", "destroyed"] { try await client.inbox(name).create() }
            for name in ["many", "late"] { try await client.sender(name).steer(.resendUndelivered) }
            _ = try await ask("POST", "/v2/actors/apus-undelivered/destroyed/resend-undelivered", "{}")
            try await client.sender("unwanted").steer(.discardUndelivered)
            for (name, count) in letters where name != "unwanted" {
                let inbox = client.inbox(name)
                try await until("inbox \(name) receives its call") { try await inbox.snapshot().state.rings == 1 }
                try await inbox.open(); try await until("inbox \(name) is read") { try await inbox.snapshot().state.read.contains(count) }
                same(try await inbox.snapshot().state.read, Array(0...count), "the letters of inbox \(name)")
            }
            try await until("no message is undelivered") { try await sendersWithUndelivered().isEmpty }
        }

        static func checkRemoteSteps(_ client: Client<Kinds>) async throws {
            same(try await ask("GET", "/tasks/preview")["waiting"]?.integer, 1, "the steps that hold a slot and wait for a worker")
            same(try await ask("GET", "/limits/gpu%2Funserved")["waiting"]?.integer, 2, "the remote steps that wait at a limit")
            let history = try await ask("GET", "/v2/actors/render/acme,running/history").description
            expect(history.contains("Declined") && history.contains(#""task":"render""#), "a failed attempt and its task: \(history)")
            let key = try await client.shelf("running").snapshot().state.lines.first, slots = WorkerSlots(4)
            try start {
                for task in [Render().render, Render().preview] {
                    $0.handle(task, slots: slots) { job, scene in
                        same(scene.values, .sample, "a job's input")
                        let log = client.shelf(job.actor.key.parts[0]), name = String(decoding: try await job.blobs.bytes(of: scene.file), as: UTF8.self)
                        try await log.add(name); try await Task.sleep(for: .milliseconds(200)); try await log.add("end")
                        guard let part = try job.checkpoint(as: Blob.self) else { return name }
                        same(job.idempotencyKey, key, "a job's idempotency key")
                        return String(decoding: try await job.blobs.bytes(of: part), as: UTF8.self) + name
                    }
                }
            }
            // A job receives its checkpoint only if the stored hash of its input still matches.
            for (tenant, name, wanted) in [("acme", "running", "half of running"), ("acme", "next", "next"), ("unserved", "third", "third")] {
                try await until("render \(name) completes") { try await client.render(tenant, name).snapshot().run?.runStatus == .completed }
                same(try await client.render(tenant, name).awaitRun(), wanted, "render \(name)")
            }
            same(try await client.shelf("unserved").snapshot().state.lines, ["first", "end", "second", "end", "third", "end"], "the order at a limit")
            same(try await client.shelf("acme").snapshot().state.lines.map { $0 == "end" }, [false, true, false, true], "one job at a time")
        }
    }
}
