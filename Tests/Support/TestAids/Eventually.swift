/// Waits for something that another thread brings about. The limit is a time, and a long one: a busy machine
/// may keep that thread waiting through any number of looks.
/// - Returns: false if it did not come.
@discardableResult
package func eventually(_ condition: () async throws -> Bool) async rethrows -> Bool {
    let end = ContinuousClock.now + .seconds(60)
    while try await !condition() {
        guard ContinuousClock.now < end else { return false }
        await Task.yield()
    }
    return true
}
