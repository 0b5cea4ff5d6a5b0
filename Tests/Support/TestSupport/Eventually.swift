/// Polls a condition until it is true.
///
/// The limit is a generous duration rather than a number of checks, because a busy machine can delay other
/// threads for a long time.
/// - Parameters:
///   - limit: The real time after which polling stops.
///   - interval: The pause between checks. If nil, the task only yields.
///   - condition: The check, which runs at least once.
/// - Returns: False if `limit` elapsed, or if the task was cancelled during a pause.
@discardableResult
package func eventually(
    within limit: Duration = .seconds(60), every interval: Duration? = nil,
    _ condition: () async throws -> Bool
) async rethrows -> Bool {
    let deadline = ContinuousClock.now + limit
    while try await !condition() {
        guard ContinuousClock.now < deadline else { return false }
        if let interval {
            do { try await Task.sleep(for: interval) } catch { return false }
        } else {
            await Task.yield()
        }
    }
    return true
}

/// Polls like `eventually`, and throws an error that names the expectation if the condition stays false.
///
/// The expectation is evaluated after the last check, so it can include the last observed value.
package func waitUntil(
    _ expectation: @autoclosure () -> String, within limit: Duration = .seconds(60),
    every interval: Duration? = .milliseconds(5), _ condition: () async throws -> Bool
) async throws {
    if try await eventually(within: limit, every: interval, condition) { return }
    try Task.checkCancellation()
    throw PollingTimeout(description: "timed out after \(limit) waiting for: \(expectation())")
}

private struct PollingTimeout: Error, CustomStringConvertible {
    let description: String
}
