import ApusBase
import Linearizability
import Testing

/// A model that generates inputs and outputs for random histories.
protocol RandomizableModel: SequentialModel, SendableMetatype where Input: Sendable, Output: Sendable {
    static func input(using random: inout SplitMix64) -> Input
    /// Returns a random output that the model could produce for `input` in some state.
    static func plausibleOutput(for input: Input, using random: inout SplitMix64) -> Output
    /// Returns an output that the model never produces for `input` in these tests, or nil if there is none.
    static func impossibleOutput(for input: Input) -> Output?
}

/// Generates linearizable histories with overlapping operations.
enum RandomHistory<Model: RandomizableModel> {
    /// Returns a history in which each operation takes effect at a distinct instant between its call and
    /// return.
    static func make(
        _ count: Int, overlap: UInt64, unknownPercent: UInt64, using random: inout SplitMix64
    ) -> [Operation<Model>] {
        var state = Model.initial
        return (0..<count).map { number in
            let moment = 1000 + 10 * UInt64(number)
            let input = Model.input(using: &random)
            let call = moment - random.next() % (10 * overlap)
            if random.next() % 100 < unknownPercent {
                // Either the request or the response was lost.
                if random.next() % 2 == 0 { _ = Model.apply(input, to: &state) }
                return Operation(actor: "a", client: number, input, call: call, .unknown)
            }
            let end = moment + random.next() % (10 * overlap)
            let output = Model.apply(input, to: &state)
            return Operation(actor: "a", client: number, input, call: call, .returned(output, at: end))
        }.shuffled(using: &random)
    }

    /// Returns the history with one operation's output changed.
    static func corrupted(
        _ history: [Operation<Model>], using random: inout SplitMix64,
        answer: (Model.Input, inout SplitMix64) -> Model.Output?
    ) -> [Operation<Model>]? {
        for place in history.indices.shuffled(using: &random) {
            let operation = history[place]
            guard case .returned(let observed, let time) = operation.outcome,
                let other = answer(operation.input, &random), other != observed
            else { continue }
            var copy = history
            copy[place] = Operation(
                actor: operation.actor, client: operation.client, operation.input, call: operation.callTime,
                .returned(other, at: time))
            return copy
        }
        return nil
    }

    /// Checks linearizability by brute force, trying every order.
    static func isLinearizable(
        _ left: [Operation<Model>], from state: Model.State = Model.initial
    ) -> Bool {
        let earliestEnd = left.map(end).min() ?? .max
        if earliestEnd == .max { return true }
        return left.indices.contains { place in
            guard left[place].callTime <= earliestEnd else { return false }
            var next = state
            let answer = Model.apply(left[place].input, to: &next)
            if case .returned(let observed, _) = left[place].outcome, observed != answer { return false }
            var rest = left
            rest.remove(at: place)
            return isLinearizable(rest, from: next)
        }
    }

    private static func end(_ operation: Operation<Model>) -> UInt64 {
        if case .returned(_, let time) = operation.outcome { time } else { .max }
    }
}

@Suite("Random histories")
struct RandomHistoryTests {
    @Test("Random register histories are classified correctly")
    func classifiesRegisterHistories() throws { try check(Register.self) }
    @Test("Random counter histories are classified correctly")
    func classifiesCounterHistories() throws { try check(DedupCounter.self) }
    @Test("Random list histories are classified correctly")
    func classifiesListHistories() throws { try check(AppendList.self) }
    @Test("Random queue histories are classified correctly")
    func classifiesQueueHistories() throws { try check(FirstInFirstOut.self) }

    private func check<Model: RandomizableModel>(_: Model.Type) throws {
        for seed in 0..<60 as Range<UInt64> { try realHistoriesAreAccepted(Model.self, seed) }
        var accepted = 0
        var rejected = 0
        for seed in 0..<1500 as Range<UInt64> {
            var random = SplitMix64(seed: seed)
            let history = RandomHistory<Model>.make(6, overlap: 3, unknownPercent: 15, using: &random)
            let other = RandomHistory.corrupted(history, using: &random) {
                Model.plausibleOutput(for: $0, using: &$1)
            }
            for candidate in [history, other ?? history] {
                let expected = RandomHistory.isLinearizable(candidate)
                #expect(
                    LinearizabilityChecker.check(candidate).isLinearizable == expected,
                    "seed \(seed): \(candidate)")
                if expected { accepted += 1 } else { rejected += 1 }
            }
        }
        // Make sure that the comparison covered both verdicts.
        #expect(accepted > 1500 && rejected > 200, "\(accepted) accepted, \(rejected) rejected")
    }

    /// For histories too long for brute force, checks that a valid one passes and a corrupted one fails.
    private func realHistoriesAreAccepted<Model: RandomizableModel>(_: Model.Type, _ seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let history = RandomHistory<Model>.make(40, overlap: 2, unknownPercent: 5, using: &random)
        let verdict = LinearizabilityChecker.check(history)
        #expect(verdict.isLinearizable, "seed \(seed): \(verdict)")
        let wrong = try #require(
            RandomHistory.corrupted(history, using: &random) { input, _ in Model.impossibleOutput(for: input)
            })
        #expect(LinearizabilityChecker.check(wrong).explanation != nil, "seed \(seed)")
    }

    /// Each history has 500 overlapping operations on one actor, as in a cluster test.
    @Test("Long histories are decided")
    func longHistoriesAreDecided() {
        var random = SplitMix64(seed: 5)
        for _ in 0..<3 {
            let history = RandomHistory<Register>.make(
                500, overlap: 4, unknownPercent: 1, using: &random)
            #expect(LinearizabilityChecker.check(history).isLinearizable)
        }
    }
}

extension Register: RandomizableModel {
    static func input(using random: inout SplitMix64) -> Input {
        switch random.next() % 4 {
        case 0: .write(Int(random.next() % 4))
        case 1: .compareAndSet(expected: Int(random.next() % 4), new: Int(random.next() % 4))
        default: .read
        }
    }

    static func plausibleOutput(for input: Input, using random: inout SplitMix64) -> Output {
        switch input {
        case .read: .value(Int(random.next() % 4))
        case .write: .written
        case .compareAndSet: .exchanged(random.next() % 2 == 0)
        }
    }

    static func impossibleOutput(for input: Input) -> Output? { input == .read ? .value(99) : nil }
}

extension DedupCounter: RandomizableModel {
    static func input(using random: inout SplitMix64) -> Input {
        random.next() % 3 == 0 ? .read : .increment(request: Int(random.next() % 20))
    }

    static func plausibleOutput(for input: Input, using random: inout SplitMix64) -> Int {
        Int(random.next() % 6)
    }
    static func impossibleOutput(for input: Input) -> Int? { 99 }
}

extension AppendList: RandomizableModel {
    static func input(using random: inout SplitMix64) -> Input {
        random.next() % 2 == 0 ? .read : .append(Int(random.next() % 3))
    }

    static func plausibleOutput(for input: Input, using random: inout SplitMix64) -> Output {
        let count = Int(random.next() % 4)
        if input != .read { return .count(count) }
        return .elements((0..<count).map { _ in Int(random.next() % 3) })
    }

    static func impossibleOutput(for input: Input) -> Output? {
        input == .read ? .elements([99]) : .count(99)
    }
}

extension FirstInFirstOut: RandomizableModel {
    static func input(using random: inout SplitMix64) -> Input {
        random.next() % 2 == 0 ? .dequeue : .enqueue(Int(random.next() % 3))
    }

    static func plausibleOutput(for input: Input, using random: inout SplitMix64) -> Output {
        if input != .dequeue { return .enqueued }
        let element = Int(random.next() % 4)
        return element == 3 ? .empty : .dequeued(element)
    }

    static func impossibleOutput(for input: Input) -> Output? { input == .dequeue ? .dequeued(99) : nil }
}
