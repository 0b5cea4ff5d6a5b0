import Apus
import ApusBase

/// Ten no-op steps, which measure only the engine and the journal.
struct TenSteps: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        for number in 0..<10 {
            try await workflow.step("step-\(number)") { number }
        }
    }
}

/// Executes the requested number of steps and times each one.
struct Sequential: DurableActor {
    struct Input: Codable, Sendable { var steps: Int }
    func run(_ workflow: inout Workflow<Self>) async throws {
        let steps = try workflow.input?.steps ?? 0
        for number in 0..<steps {
            let began = ContinuousClock.now
            try await workflow.step("step-\(number)") { number }
            Samples.steps.add(ContinuousClock.now - began)
        }
    }
}

/// Records the requested number of steps, then waits for messages.
struct LongHistory: DurableActor {
    struct Input: Codable, Sendable { var steps: Int }
    struct Queues: Declarations { let work = CompletableQueue<Int, Int>() }
    struct Actions: Declarations { let touch = Query<Int> { _ in 1 } }
    func run(_ workflow: inout Workflow<Self>) async throws {
        let began = ContinuousClock.now
        let steps = try workflow.input?.steps ?? 0
        for number in 0..<steps {
            try await workflow.step("step-\(number)", ephemeral: true) { number }
        }
        Samples.replays.add(ContinuousClock.now - began)
        try await workflow.loop("work") { loop in
            let message = try await loop.next("take", from: \.work)
            try await message.complete(message.body)
        }
    }
}

/// Waits for a request, executes three steps, and responds.
struct ThreeSteps: DurableActor {
    struct Queues: Declarations { let job = CompletableQueue<Int, Int>() }
    func run(_ workflow: inout Workflow<Self>) async throws {
        let job = try await workflow.next("job", from: \.job)
        var sum = job.body
        for number in 0..<3 { sum += try await workflow.step("step-\(number)") { number } }
        try await job.complete(sum)
    }
}

/// Stores a given number of random bytes.
struct Blob: DurableActor {
    struct State: DurableState { var text = "" }
    struct Actions: Declarations {
        let fill = Action<Int, Int> { turn, count in
            // The system random number generator would dominate the measurement.
            var generator = SplitMix64(seed: UInt64.random(in: 0 ... .max))
            let letters = (0..<count / 8).flatMap { _ in
                withUnsafeBytes(of: UInt64.random(in: 0...(.max), using: &generator)) { bytes in
                    bytes.map { 0x30 + $0 & 0x3F }
                }
            }
            // Avoid backslashes, which JSON would escape.
            turn.state.text = String(decoding: letters.map { $0 == 0x5C ? 0x5B : $0 }, as: UTF8.self)
            return turn.state.text.utf8.count
        }
    }
}

/// Sleeps for a year.
struct Sleeper: DurableActor {
    struct Actions: Declarations { let touch = Query<Int> { _ in 1 } }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("a-year", for: .days(365))
    }
}

/// A counter.
struct Tally: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Actions: Declarations {
        let count = Query<Int> { $0.state.count }
        let increment = Action<Int, Int> { turn, amount in
            turn.state.count += amount
            return turn.state.count
        }
    }
}

/// Adds each message to its state and responds.
struct Adder: DurableActor {
    struct State: DurableState { var count = 0 }
    struct Queues: Declarations { let work = CompletableQueue<Int, Int>() }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("work") { loop in
            let message = try await loop.next("take", from: \.work)
            try await loop.turn("add") { $0.state.count += message.body }
            try await message.complete(message.body)
        }
    }
}

/// A state of many small values, about 70 bytes of JSON each.
struct Chat: DurableActor {
    struct Line: Codable, Sendable {
        var role: String
        var text: String
        var edits = 0
    }
    struct State: DurableState { var lines: [Line] = [] }
    struct Actions: Declarations {
        let fill = Action<Int, NoOutput> { turn, count in
            turn.state.lines = (0..<count).map {
                Line(role: "user", text: "this is line number \(10_000 + $0) of a chat")
            }
        }
        let edit = Action<Int, NoOutput> { turn, line in turn.state.lines[line].edits += 1 }
    }
}

/// Sleeps until a time, in microseconds since 1970.
struct Alarm: DurableActor {
    typealias Input = UInt64
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("until", until: Timestamp(rawValue: workflow.input ?? 0))
    }
}

struct BenchRegistry: Registry {
    let tenSteps = TenSteps(), sequential = Sequential(), longHistory = LongHistory(), sleeper = Sleeper()
    let tally = Tally(), threeSteps = ThreeSteps(), blob = Blob(), notes = Notes()
    let limited = Limited(), slowCaller = SlowCaller(), drive = Drive()
    let purchase = Purchase(), indexed = Indexed(), unindexed = Unindexed()
    let assistant = Assistant(), hall = Hall(), napper = Napper(), clerk = Clerk(), scribe = Scribe()
    let adder = Adder(), chat = Chat(), alarm = Alarm(), archive = Archive(), narrator = Narrator()
    let fan: Fan = Fan()
    let faucet: Faucet = Faucet()
    let drain: Drain = Drain()
}
