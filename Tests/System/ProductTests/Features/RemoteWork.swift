import Apus
import ApusBase
import ApusProtocol
import Foundation
import NIOCore

/// Remote steps, and workers that finish, stop, freeze or report too late. `StepLimits` generates these
/// operations, because the queue of a task is a limit.
///
/// Each actor has its own task. Each attempt has a worker with a new name, so the run's status shows which
/// lease must be valid.
struct RemoteWork {
    enum Operation: Codable {
        /// Enqueues a job with a remote step, and starts a worker. If the ID is odd, a short step precedes
        /// that step, and its worker asks for the next job.
        case job(Int)
        /// Starts a waiting step on a worker whose stream then closes. The lease lasts for days.
        case start
        /// Shortens the latest lease to one second, after which its worker is silent.
        case freeze
        case release
        /// Sends a result for every lease that was ever started.
        case finish
    }

    private var leases: [Lease] = []
    private var isUsed = false

    private static let list = "RemoteWork"
    private static let shortInput = -1

    mutating func perform(_ operation: Operation, on actor: TestActor) async throws {
        switch operation {
        case .job:
            isUsed = true
            try await actor.enqueue("jobs", Call(StepLimits.self, .remote(operation)).json)
            try await actor.deployment.settle()
            try await start(actor)
        case .start: try await start(actor)
        case .freeze: if let last = leases.last { try await send("beat", last, #","leaseMs":1000"#, actor) }
        case .release:
            if let last = leases.last { try await send("finish", last, #","released":true"#, actor) }
        case .finish:
            for (index, lease) in leases.enumerated() {
                let before = try await outputs(of: actor)
                let isAccepted = try await send("finish", lease, #","output":\#(index)"#, actor)
                let after = try await outputs(of: actor)
                try verify(
                    after == before + (isAccepted ? [index] : []),
                    "only an accepted result is recorded, and only once",
                    "\(before) became \(after)")
            }
        }
    }

    private func outputs(of actor: TestActor) async throws -> [Int] {
        try await actor.world.get(actor.path).body["state"]?["lists"]?[Self.list]?.array?.compactMap(
            \.integer) ?? []
    }

    private mutating func start(_ actor: TestActor) async throws {
        guard isUsed, try await actor.world.get("/tasks/\(actor.key)").body["waiting"]?.integer ?? 0 > 0
        else { return }
        let body = Array(#"{"worker":"w\#(leases.count)","slots":1}"#.utf8)
        let offer = try await WireExchange(
            port: actor.deployment.ports[leases.count % actor.deployment.ports.count]
        )
        .open("POST apus-task/\(actor.key)/work", body: body) { inbound in
            var text = ""
            for try await buffer in inbound {
                text += String(buffer: buffer)
                if let match = text.firstMatch(of: /"lease":"([^"]+)"/) { return String(match.1) }
            }
            return text
        }
        guard var lease = Lease(offer) else {
            throw Violation("a waiting step is offered to a worker", offer)
        }
        let response = try await post("start", lease, "", actor)
        try verify(response.status == 200, "an offer can be started", response.text)
        if Payload(response.text)["output"]?["input"]?.text == "\(Self.shortInput)" {
            guard let next = try await finishAskingForNext(lease, actor) else {
                try await actor.deployment.settle()
                return try await start(actor)
            }
            lease = next
        }
        leases.append(lease)
        if let id = Payload(response.text)["output"]?["checkpoint"]?["id"]?.string {
            let read = try await post("blob", lease, #","op":"read","id":"\#(id)""#, actor)
            try verify(read.status == 200, "an attempt can read its checkpoint's blob", read.text)
        }
        let blob = try await storeBlob(lease, actor)
        try await send("beat", lease, #","leaseMs":864000000,"checkpoint":\#(blob)"#, actor)
    }

    /// Finishes a job, and returns the lease of the next job if the node has started it.
    private func finishAskingForNext(_ lease: Lease, _ actor: TestActor) async throws -> Lease? {
        let members = #","output":0,"next":true"#
        let response = try await post("finish", lease, members, actor)
        try verify(response.status == 200, "a started job can finish", response.text)
        let next = Payload(response.text)["output"]?["next"]?["lease"]?.string
        let repeated = try await post("finish", lease, members, actor)
        try verify(
            Payload(repeated.text)["output"]?["next"]?["lease"]?.string == next,
            "a repeated finish returns the same next job", "\(response.text), then \(repeated.text)")
        return next.flatMap { Lease($0) }
    }

    /// Stores a blob over the HTTP route or the action, in turn, and returns its reference.
    private func storeBlob(_ lease: Lease, _ actor: TestActor) async throws -> String {
        let id = UUID().uuidString.lowercased().filter { $0 != "-" }
        let node = WireExchange(port: actor.deployment.ports[0])
        let blobs = "subject/\(actor.key)/blobs"
        let usesRoute = !leases.count.isMultiple(of: 2)
        let write =
            usesRoute
            ? try await node.send("POST \(blobs)?lease=\(lease)&id=\(id)&size=2", "hi")
            : try await post("blob", lease, #","op":"write","id":"\#(id)","bytes":"aGk=","size":2"#, actor)
        try verify(write.status == (usesRoute ? 201 : 200), "a job can store a blob", write.text)
        let read = try await node.send("GET \(blobs)/\(id)?lease=\(lease)", "")
        try verify(read.text == "hi", "a job can download its blob", read.text)
        return Payload(write.text)["output"]?.text ?? write.text
    }

    /// Sends a request of a job, and returns whether it was accepted.
    @discardableResult
    private func send(
        _ name: String, _ lease: Lease, _ members: String, _ actor: TestActor
    ) async throws -> Bool {
        try await actor.deployment.settle()
        let run = try await actor.world.get(actor.path).body["run"]
        let isValid = run?["waitingFor"]?.string?.hasPrefix("worker \"\(lease.worker)\"") == true
        let response = try await post(name, lease, members, actor)
        try verify(
            response.status == (isValid ? 200 : 409), "only the worker that a run waits for is accepted",
            "\(name) of \(lease): \(response.text); \(run ?? .null)")
        return isValid
    }

    private func post(
        _ name: String, _ lease: Lease, _ members: String, _ actor: TestActor
    ) async throws -> WireResponse {
        try await WireExchange(port: actor.deployment.ports[0])
            .send("POST subject/\(actor.key)/job/\(name)", #"{"lease":"\#(lease)"\#(members)}"#)
    }

    func check(_ actor: TestActor) async throws {
        guard isUsed else { return }
        let task = try await actor.world.get("/tasks/\(actor.key)").body
        let wait = actor.status == "waiting" ? actor.description?["run"]?["waitingFor"]?.string ?? "" : ""
        let isQueued = wait.hasPrefix("a worker of task") || wait.hasPrefix("a slot of limit \"jobs/")
        let expected = [isQueued, wait.hasPrefix("worker \"")].map { $0 ? 1 : 0 }
        try verify(
            [task["waiting"]?.integer, task["running"]?.integer] == expected,
            "a task and its runs agree on their jobs",
            "\(task); \(actor.runSummary)")
    }

    static func run(_ id: Int, _ workflow: inout Workflow<Subject>) async throws -> Int {
        let task = RemoteTask<Int, Int>(workflow.key.parts[0])
        if !id.isMultiple(of: 2) { _ = try await workflow.step("short", on: task, input: shortInput) }
        return try await workflow.step(
            "remote", on: task, input: id,
            limit: id.isMultiple(of: 2) ? .concurrency("jobs/\(workflow.key.parts[0])", 1) : nil,
            commit: { $0.append($1, to: list) })
    }
}
