import Apus
import Synchronization

/// A mock service that records a program's effects and compensations.
package final class EffectRecorder: Sendable {
    private struct Recording {
        var attempts: [String: Int] = [:]
        var successes: [String: Int] = [:]
        var compensations: [String] = []
    }
    private let recording = Mutex(Recording())

    struct Refused: Error {}

    func attempt(_ place: String, failures: Int?) throws -> Int {
        try recording.withLock { live in
            live.attempts[place, default: 0] += 1
            guard let failures, live.attempts[place, default: 0] > failures else { throw Refused() }
            live.successes[place, default: 0] += 1
        }
        return value(at: place)
    }

    func compensate(_ place: String) { recording.withLock { $0.compensations.append(place) } }

    var successes: [String: Int] { recording.withLock { $0.successes } }
    var compensations: [String] { recording.withLock { $0.compensations } }
}

/// An actor whose workflow interprets a list of `Operation` values.
struct Scripted: DurableActor {
    let program: [Operation]
    let world: EffectRecorder
    let messages: Int

    struct State: DurableState {
        var turns = 0
        var result = 0
    }
    struct Queues: Declarations {
        let numbers = Queue<Int>(capacity: 10_000)
        let nothing = Queue<Int>()
    }

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) throws {
        for _ in 0..<messages { turn.send(1, to: \.numbers) }
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let result = try await perform(program, at: "", in: &workflow)
        try await workflow.turn("end") { $0.state.result = result }
    }

    private func perform(
        _ operations: [Operation], at place: String, in workflow: inout Workflow<Self>
    ) async throws -> Int {
        var sum = 0
        for (index, operation) in operations.enumerated() {
            let name = operation.name(index)
            sum = combine(sum, try await perform(operation, name, at: "\(place)/\(name)", in: &workflow))
        }
        return sum
    }

    private func perform(
        _ operation: Operation, _ name: String, at place: String, in workflow: inout Workflow<Self>
    ) async throws -> Int {
        switch operation {
        case .step(let failures, let isUndone, let commits):
            return try await step(name, at: place, failures, isUndone, commits, in: &workflow)
        case .turn(let throwing):
            try await workflow.turn(name) { turn in
                turn.state.turns += 1
                if throwing { throw EffectRecorder.Refused() }
            }
        case .sleep(let seconds): try await workflow.sleep(name, for: .seconds(seconds))
        case .next: _ = try await workflow.next(name, from: \.numbers)
        case .expire: _ = try await workflow.next(name, from: \.nothing, within: .seconds(5))
        case .call:
            return try await workflow.call(name, \RandomPrograms.peer, "p") { $0.give(value(at: place)) }
        case .send: try await workflow.send(name, 1, to: \.gifts, of: \RandomPrograms.peer, "p")
        case .child:
            try await workflow.start("begin-" + name, \RandomPrograms.child, place, input: place)
            return try await workflow.awaitRun(name, \RandomPrograms.child, place)
        case .version:
            let version = try await workflow.version(name, latest: 3)
            // Mix the version into the result, so that the test fails if a replay returns a version other
            // than 3.
            return value(at: place) + version - 3
        case .checkpoint: try await workflow.rollbackCheckpoint(name)
        case .loop(let times, let body):
            return try await workflow.loop(name, state: [0, 0], rollback: true) { iteration, state in
                let sum = try await perform(body, at: "\(place)/\(state[0])", in: &iteration)
                state = [state[0] + 1, combine(state[1], sum)]
                return state[0] == times ? .done(state[1]) : .again
            }
        case .join(let failFast, let branches):
            let items = branches.enumerated().map { ($0.offset, $0.element) }
            return try await workflow.forEach(name, over: items, failFast: failFast) { branch, item in
                try await perform(item.1, at: "\(place)/\(item.0)", in: &branch)
            }.reduce(0, combine)
        case .race(let winner, let loser):
            return try await workflow.race(
                name, Branch("0") { try await perform(winner, at: "\(place)/0", in: &$0) },
                Branch("1") { branch in
                    _ = try await perform(loser, at: "\(place)/1", in: &branch)
                    return try await branch.next("for-ever", from: \.nothing).body
                })
        case .attempt(let isUndone, let body):
            let result = try await workflow.attempt(name, rollback: isUndone) {
                try await perform(body, at: place, in: &$0)
            }
            if case .success(let value) = result { return value }
            return Expectation.failedAttemptResult
        }
        return value(at: place)
    }

    private func step(
        _ name: String, at place: String, _ failures: Int?, _ isUndone: Bool, _ commits: Bool,
        in workflow: inout Workflow<Self>
    ) async throws -> Int {
        let world = world
        let effect: @Sendable () async throws -> Int = { try world.attempt(place, failures: failures) }
        let commit: @Sendable (inout Turn<Self>, Int) throws -> Void = { turn, _ in turn.state.turns += 1 }
        let undo: @Sendable (String, ReversedStep<Int>) async throws -> Void = { place, _ in
            world.compensate(place)
        }
        guard isUndone else {
            return try await workflow.step(name, retry: .upTo(2), effect, commit: commits ? commit : nil)
        }
        guard commits else {
            return try await workflow.reversible(
                name, input: place, retry: .upTo(2), { _, _ in try await effect() }, rollback: undo)
        }
        return try await workflow.reversible(
            name, input: place, retry: .upTo(2), { _, _ in try await effect() }, commit: commit,
            rollback: undo, rollbackCommit: { _, _ in })
    }
}

/// The target of a program's calls and messages.
struct Peer: DurableActor {
    struct State: DurableState { var calls = 0 }
    struct Queues: Declarations { let gifts = Queue<Int>(capacity: 10_000) }
    struct Actions: Declarations {
        let give = Action<Int, Int> { turn, value in
            turn.state.calls += 1
            return value
        }
    }
}

/// The actor for a program's child runs.
struct Child: DurableActor {
    typealias Input = String
    let world: EffectRecorder

    func run(_ workflow: inout Workflow<Self>) async throws -> Int {
        let world = world
        let place = try workflow.input ?? ""
        let result = try await workflow.step("work") { try world.attempt(place, failures: 0) }
        try await workflow.sleep("rest", for: .seconds(3))
        return result
    }
}

struct RandomPrograms: Registry {
    let scripted: Scripted
    let child: Child
    let peer = Peer()

    init() { self.init([], EffectRecorder()) }
    init(_ program: [Operation], _ world: EffectRecorder) {
        child = Child(world: world)
        scripted = Scripted(
            program: program, world: world, messages: program.reduce(0) { $0 + $1.receivesMax })
    }
}
