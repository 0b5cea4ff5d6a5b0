/// The calls and returns of a history in time order, as a doubly linked list. The search unlinks an operation
/// to linearize it, and relinks it to backtrack.
struct Timeline {
    struct Event {
        let operation: Int
        let isReturn: Bool
    }

    /// The index of the sentinel before the first event.
    static let head = 0
    private(set) var events: [Event] = [Event(operation: -1, isReturn: true)]
    private var next: [Int]
    private var previous: [Int]
    /// The index in `events` of each operation's call. `returns` contains the index of its return, if any.
    private var calls: [Int]
    private var returns: [Int?]

    init<Model>(_ operations: [Operation<Model>]) {
        var all: [(time: UInt64, event: Event)] = []
        for (number, operation) in operations.enumerated() {
            all.append((operation.callTime, Event(operation: number, isReturn: false)))
            if operation.end != .max { all.append((operation.end, Event(operation: number, isReturn: true))) }
        }
        // Calls sort before returns at the same time, so adjacent operations count as concurrent.
        all.sort {
            ($0.time, $0.event.isReturn ? 1 : 0, $0.event.operation)
                < ($1.time, $1.event.isReturn ? 1 : 0, $1.event.operation)
        }
        events += all.map(\.event)
        calls = [Int](repeating: 0, count: operations.count)
        returns = [Int?](repeating: nil, count: operations.count)
        for (place, event) in events.enumerated().dropFirst() {
            if event.isReturn { returns[event.operation] = place } else { calls[event.operation] = place }
        }
        // Link the events into a circular list that includes the sentinel.
        let count = all.count + 1
        next = (0..<count).map { ($0 + 1) % count }
        previous = (0..<count).map { ($0 + count - 1) % count }
    }

    func index(after place: Int) -> Int { next[place] }
    func index(ofCall operation: Int) -> Int { calls[operation] }

    mutating func remove(_ operation: Int) {
        unlink(calls[operation])
        if let place = returns[operation] { unlink(place) }
    }

    /// Reverts a `remove`. Operations must be restored in the reverse order of their removal.
    mutating func restore(_ operation: Int) {
        if let place = returns[operation] { link(place) }
        link(calls[operation])
    }

    private mutating func unlink(_ place: Int) {
        next[previous[place]] = next[place]
        previous[next[place]] = previous[place]
    }

    private mutating func link(_ place: Int) {
        next[previous[place]] = place
        previous[next[place]] = place
    }
}
