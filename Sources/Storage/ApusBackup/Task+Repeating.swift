extension Task<Never, Never> {
    /// Sleeps for `period` and then runs `work`, repeatedly, until the current task is cancelled.
    static func repeating(every period: Duration, _ work: () async -> Void) async {
        while true {
            do {
                try await sleep(for: period)
            } catch {
                return
            }
            await work()
        }
    }
}
