/// The sequential specification of a FIFO queue.
package enum FirstInFirstOut: SequentialModel {
    package enum Input: Hashable, Sendable {
        case enqueue(Int)
        case dequeue
    }

    package enum Output: Hashable, Sendable {
        case enqueued
        case dequeued(Int)
        case empty
    }

    package static let initial: [Int] = []

    package static func apply(_ input: Input, to state: inout [Int]) -> Output {
        if case .enqueue(let element) = input {
            state.append(element)
            return .enqueued
        }
        return state.isEmpty ? .empty : .dequeued(state.removeFirst())
    }
}
