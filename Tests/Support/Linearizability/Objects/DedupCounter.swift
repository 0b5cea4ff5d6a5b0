/// A counter that deduplicates increments by request ID. A retry returns the original response.
package enum DedupCounter: SequentialModel {
    package enum Input: Hashable, Sendable {
        case increment(request: Int)
        case read
    }

    package struct State: Hashable, Sendable {
        var count = 0
        /// The response to each request, by ID.
        var responses: [Int: Int] = [:]
    }

    package static let initial = State()

    package static func apply(_ input: Input, to state: inout State) -> Int {
        guard case .increment(let request) = input else { return state.count }
        if let answer = state.responses[request] { return answer }
        state.count += 1
        state.responses[request] = state.count
        return state.count
    }
}

extension DedupCounter.State: CustomStringConvertible {
    package var description: String { "\(count)" }
}
