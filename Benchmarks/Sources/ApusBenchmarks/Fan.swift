import Apus
import Foundation

/// Opens one branch for each item, or grows in another way, as its input says.
struct Fan: DurableActor {
    enum Work: String, Codable, Sendable {
        case deadline, approval, limit, slowLimit, slowConsumer, remote, compensation, child, condition, idle
    }

    struct Input: Codable, Sendable {
        var work: Work
        var count: Int
    }

    struct State: DurableState { var count: Int = 0 }

    struct Queues: Declarations {
        let approvals: Queue<Int> = Queue(capacity: 100_000)
    }

    struct Events: Declarations {
        let noted: Event<Int> = Event(retained: 1_000)
    }

    struct Actions: Declarations {
        let touch: Action<NoInput, Int> = Action { _ in 1 }
        let schedule: Action<Int, NoOutput> = Action { turn, count in
            for _ in 0..<count { _ = turn.schedule(after: .days(1)) { $0.touch() } }
        }
        let send: Action<Int, NoOutput> = Action { turn, count in
            for number in 0..<count { turn.send(number, to: \.approvals) }
        }
        let broadcast: Action<Int, NoOutput> = Action { turn, count in
            for number in 0..<count { turn.broadcast(\.noted, number) }
        }
        let increment: Action<NoInput, NoOutput> = Action { turn in turn.state.count += 1 }
        let storeBlobs: Action<Int, NoOutput> = Action { turn, count in
            for number in 0..<count { _ = turn.blobs.store(Array("\(number)".utf8)) }
        }
        let openStreams: Action<Int, NoOutput> = Action { turn, count in
            for _ in 0..<count { turn.append(1, to: DurableStream<Int>(UUID().uuidString)) }
        }
    }

    static let task: String = "fan"
    /// The time between two grants, in which a small actor would hibernate.
    static let slowInterval: Duration = .milliseconds(1_500)
    private static let slowLimit: StepLimit = .rate("slow", 1, per: slowInterval)

    func run(_ workflow: inout Workflow<Self>) async throws {
        guard let input = try workflow.input else { return }
        let items = Array(0..<(input.work == .slowConsumer ? 1 : input.count))
        try await workflow.forEach("items", over: items) { branch, item in
            try await Self.perform(input.work, for: item, &branch)
        }
        if input.work == .compensation { throw Unretryable("compensate all steps") }
    }

    private static func perform(_ work: Work, for item: Int, _ branch: inout Workflow<Self>) async throws {
        switch work {
        case .deadline:
            _ = try await branch.race(
                "deadline", Branch("work") { try await $0.sleep("work", for: .milliseconds(200)) },
                Branch("timer") { try await $0.sleep("wait", for: .hours(1)) })
        case .approval: _ = try await branch.next("approval", from: \.approvals) { $0 == item }
        case .limit: try await branch.step("work", limit: .concurrency("fan", 20)) {}
        case .slowLimit: try await branch.step("work", limit: slowLimit) {}
        case .slowConsumer:
            try await branch.loop("messages") { loop in
                _ = try await loop.next("take", from: \.approvals)
                try await loop.step("work", limit: slowLimit) {}
            }
        case .remote: _ = try await branch.step("work", on: RemoteTask<Int, Int>(task), input: item)
        case .compensation:
            try await branch.reversible("work", input: NoInput()) { _, _ in
            } rollback: { _, _ in
            }
        case .child:
            let key = branch.uuid()
            try await branch.start("child", \BenchRegistry.sleeper, key, endOfParent: .cancels)
        case .condition: try await branch.wait("wait") { $0.count < 0 }
        case .idle: try await branch.sleep("wait", for: .days(1))
        }
    }
}
