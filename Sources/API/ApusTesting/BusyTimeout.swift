/// Decides when a test stops waiting for a busy node. A state machine without I/O.
///
/// The verdict depends on the node's progress, not on the load of the machine: a node whose work is finite
/// does not time out because other tests delay it.
package struct BusyTimeout {
    /// The most time that one poll counts for. A poll needs the same threads as the node's work, so a longer
    /// poll shows that the node could not run either.
    private static let pollDurationMax: Duration = .milliseconds(5)
    /// A run in an endless loop always makes progress, so the whole wait is limited to this many timeouts.
    private static let timeoutsPerWaitMax: Int = 6

    private let timeout: Duration
    private var sinceProgress: Duration = .zero
    private var sinceStart: Duration = .zero

    package init(_ timeout: Duration) {
        self.timeout = timeout
    }

    /// Whether the node has made no progress for the whole timeout.
    var hasStoppedProgressing: Bool { sinceProgress >= timeout }

    /// The limit that the node has reached, or nil if the test should continue to wait.
    package var reachedLimit: Duration? {
        if hasStoppedProgressing { return timeout }
        if sinceStart / Self.timeoutsPerWaitMax >= timeout { return timeout * Self.timeoutsPerWaitMax }
        return nil
    }

    /// The pause before the next poll. It grows, so that waiting tests leave the processors to working ones.
    package var nextPause: Duration {
        min(.microseconds(100) + sinceStart / 20, .milliseconds(2))
    }

    /// Records a poll that found the node busy.
    package mutating func recordPoll(lasting duration: Duration, sawProgress: Bool) {
        let counted = min(duration, Self.pollDurationMax)
        sinceStart += counted
        sinceProgress = sawProgress ? .zero : sinceProgress + counted
    }
}
