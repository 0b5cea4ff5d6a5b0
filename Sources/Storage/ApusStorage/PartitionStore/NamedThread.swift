import Foundation

extension Thread {
    /// Starts a thread with a name that appears in `top -H` and `perf`. The thread names itself, because a
    /// name set before it starts is not passed to the kernel.
    package static func detach(named name: String, _ body: @escaping @Sendable () -> Void) {
        detachNewThread {
            Thread.current.name = name
            body()
        }
    }
}
