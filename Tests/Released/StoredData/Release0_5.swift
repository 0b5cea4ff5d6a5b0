// swift-format-ignore-file
// The program that wrote the archive of release 0.5.0, with the upgrade steps of later releases applied.
import Apus
import ApusAgents
import ApusClient
import ApusHTTP
import ApusNode
import Foundation

enum Release0_5 {
    static let isFirstDeploy = false
    /// The number of waiting steps that the release keeps in memory. Later ones are stored only on disk.
    static let crowdSize = 1_024

    // MARK: Remote steps

    struct Encode: Codable, Sendable { var file: Blob, height: Int }
    struct Checkpoint: Codable, Sendable { var part: Blob, idempotencyKey: String }
    struct BadFrame: Error {}

    /// Its key tells the worker what to do. The task `caption` is for client.py.
    struct Video: DurableActor {
        struct State: DurableState { var commits = 0 }
        struct Queues: Declarations { let uploads = Queue<Encode>(), publish = CompletableQueue<String, Int>() }
        let transcode = RemoteTask<Encode, Blob>("transcode"), caption = RemoteTask<Encode, Blob>("caption")
        let progress = DurableStream<Int>("progress")
        let options = ActorOptions(uploadBytesMax: 1 << 20)
        func run(_ workflow: inout Workflow<Self>) async throws -> Blob {
            let request = try await workflow.next("upload", from: \.uploads).body
            let movie = try await workflow.step(
                "encode", on: workflow.key.parts[0] == "python" ? caption : transcode, input: request, progress: progress, retry: .upTo(3),
                timeout: .hours(1), commit: { turn, _ in turn.state.commits += 1 }, retryIf: { !$0.hasSuffix("BadFrame") })
            try await workflow.next("publish", from: \.publish).complete(movie.size)
            return movie
        }
    }

    /// Its key is its name, whose first letter is the tenant. `crowd` fills the queue's memory, and waits behind all others.
    struct Mail: DurableActor {
        let send = RemoteTask<String, NoOutput>("send")
        func run(_ workflow: inout Workflow<Self>) async throws {
            let name = workflow.key.parts[0]
            let task = send.fairness(key: String(name.prefix(1))).priority(["urgent": 1, "low": -1, "crowd": -2][name] ?? 0)
            try await workflow.forEach("copies", over: Array(0..<(name == "crowd" ? crowdSize : 1))) { (branch, _) -> Void in
                try await branch.step("send", on: task, input: name) { turn, _ in turn.call(\Kinds.ledger, "sent") { $0.add(name) } }
            }
        }
    }

    struct Ledger: DurableActor {
        struct State: DurableState { var lines: [String] = [] }
        struct Events: Declarations { let added = Event<String>() }
        struct Actions: Declarations {
            let add = Action<String, Int> { turn, line in
                guard !line.isEmpty else { throw ActorError("empty", "the line is empty") }
                turn.state.lines.append(line)
                turn.broadcast(\.added, line)
                return turn.state.lines.count
            }
        }
    }

    // MARK: Set-aside values

    struct WideAddress: DurableState { var zip = "", door = "" }
    struct NarrowAddress: DurableState { var zip = "" }
    struct Profile<Address: DurableState>: DurableActor {
        struct State: DurableState { var address = Address() }
        struct Actions: Declarations {
            let move = Action<Address, NoOutput> { turn, address in turn.state.address = address }
            let forget = Action<NoInput, NoOutput> { turn in turn.discardUnreadValues() }
        }
    }

    // MARK: Agents

    /// Answers every prompt except "hang".
    struct Parrot: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            if request.messages.last?.text.hasSuffix("hang") == true { try await Task.sleep(for: .days(1)) }
            return ModelResponse(message: .assistant("heard"), finishReason: .stop, usage: TokenUsage(inputTokens: 1, outputTokens: 1))
        }
    }
    struct Clerk: ChatAgent {
        func run(_ workflow: inout Workflow<Self>) async throws { try await workflow.chat(model: Parrot(), options: ChatOptions(timeout: .seconds(10))) }
    }

    struct Kinds: Registry { let video = Video(), mail = Mail(), ledger = Ledger(), profile = Profile<NarrowAddress>(), clerk = Clerk() }

    struct Program: ReleasedProgram {
        static let environment: [String: String] = ["APUS_OPERATOR_TOKEN": operatorToken, "APUS_JOB_LEASE_SECONDS": "10"]
        static func serve() async throws { try await ApusNode.run(Kinds()) }
        static func check() async throws { try await check(connect()) }

        static func same<Value: Equatable>(_ found: Value, _ wanted: Value, _ what: String) { expect(found == wanted, "\(what): \(found), not \(wanted)") }
        static func until(_ what: String, _ holds: () async throws -> Bool) async throws {
            let end = ContinuousClock.now + .seconds(45)
            while ContinuousClock.now < end { if (try? await holds()) == true { return }; try await Task.sleep(for: .milliseconds(50)) }
            print("WRONG never: \(what)"); exit(1)
        }
        static func configuration(_ token: String) -> ClientConfiguration {
            var configuration = ClientConfiguration()
            configuration.accessToken = token
            return configuration
        }
        static func connect<R: Registry>() throws -> Client<R> { try Client(R.self, node: node, configuration: configuration(operatorToken)) }
        static func ask(_ method: String, _ path: String, _ body: String = "", token: String = operatorToken) async throws -> RawJSON {
            let call = HTTPCall(method, node + path, headers: ["Authorization": "Bearer \(token)"], body: Array(body.utf8))
            return RawJSON(bytes: try await HTTP.send(call).body) ?? .null
        }
        static func waiting(_ task: String) async throws -> Int? { try await ask("GET", "/tasks/\(task)")["waiting"]?.integer }
        static func start(_ token: String, _ register: (inout RemoteWorker) -> Void) throws {
            var worker = try RemoteWorker(nodes: [node], configuration: configuration(token))
            worker.drainTimeout = .seconds(1)
            register(&worker)
            Task { [worker] in do { try await worker.run(handlesSignals: false) } catch { expect(false, "the worker: \(error)") } }
        }

        static func check(_ client: Client<Kinds>) async throws {
            same(try await waiting("send"), crowdSize + 7, "the backlog")
            let token = try await client.ledger("token").snapshot().state.lines[0]
            for path in ["apus-task/caption/work", "ledger/sent/actions/add"] {
                let answer = try await ask("POST", "/v2/actors/\(path)", #"{"worker":"w"}"#, token: token)
                same(answer["error"]?["code"]?.string, "forbidden", "the task token at \(path)")
            }

            try start(token) {
                $0.handle(Mail().send) { _, name in
                    if name == "crowd" { try await Task.sleep(for: .days(1)) }
                    return NoOutput()
                }
                $0.handle(Video().transcode, slots: 2) { job, request in
                    var movie = try await job.blobs.bytes(of: request.file) + Array(" \(request.height), attempt \(job.attempt)".utf8)
                    if let saved = try job.checkpoint(as: Checkpoint.self) {
                        same(job.idempotencyKey, saved.idempotencyKey, "a job's idempotency key")
                        movie = try await job.blobs.bytes(of: saved.part) + movie
                    }
                    try await job.emit(100)
                    return try await job.blobs.store(movie, name: "movie")
                }
            }
            try await until("the paged steps finish") { try await client.ledger("sent").snapshot().state.lines.count == 7 }
            same(try await client.ledger("sent").snapshot().state.lines, ["urgent", "a1", "b1", "a2", "b2", "a3", "low"], "priorities and fairness")
            try await until("the crowd is served last") { try await waiting("send") == crowdSize - 1 }

            for (name, wanted) in [("finished", "made then"), ("waiting", "waiting 720, attempt 1"), ("running", "first half, running 720, attempt 2")] {
                let video = client.video(name)
                try await video.send("now", to: \.publish)
                try await until("video \(name) completes") { try await video.snapshot().run?.runStatus == .completed }
                same(String(decoding: try await video.blobs.bytes(of: video.awaitRun()), as: UTF8.self), wanted, "video \(name)")
                same(try await video.snapshot().state.commits, 1, "the commits of video \(name)")
            }
            same(try await client.video("running").blobs.list().compactMap(\.name).sorted(), ["movie", "part", "source"], "a job's blobs")
            same(try await client.video("running").events(of: Video().progress).contents().attempts.map(\.values), [[50], [100]], "a job's progress")
            let failure = try await ask("POST", "/v2/actors/video/failed/await?timeoutMs=5000")
            expect(failure["error"]?["metadata"]?["stepErrorType"]?.string?.hasSuffix("BadFrame") == true, "a worker's error: \(failure)")

            func setAside() async throws -> Bool { try await ask("GET", "/v2/actors/profile/p")["state"]?["$apusSetAside"]?.description.contains("crimson") == true }
            same(try await ask("GET", "/actors?attention=setAsideValues")["actors"]?.elements?.count, 1, "actors with set-aside values")
            same(try await client.profile("p").snapshot().state.address.zip, "2000", "a changed address")
            try await client.profile("p").move(NarrowAddress(zip: "3000")); expect(try await setAside(), "a set-aside value is kept")
            try await client.profile("p").forget(); expect(try await !setAside(), "a set-aside value is discarded")

            for name in ["expired", "running"] {
                try await until("answer \(name) exceeds its timeout") { try await client.clerk(name).transcript(nil).map(\.answer.status) == [.failed] }
                same(try await client.clerk(name).request("hello", to: \.prompts).text, "heard", "the next answer of chat \(name)")
            }
        }
    }
}
