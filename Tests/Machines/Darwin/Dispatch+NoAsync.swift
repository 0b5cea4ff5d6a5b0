import Dispatch

// Apple's Dispatch rejects a blocking wait in asynchronous code. Scripts/typecheck-apple adds this file to
// each module, where these declarations shadow those of Linux.

extension DispatchGroup {
    @available(*, noasync)
    func wait() {}

    @available(*, noasync)
    func wait(timeout: DispatchTime) -> DispatchTimeoutResult { .timedOut }
}

extension DispatchSemaphore {
    @available(*, noasync)
    func wait() {}

    @available(*, noasync)
    func wait(timeout: DispatchTime) -> DispatchTimeoutResult { .timedOut }
}
