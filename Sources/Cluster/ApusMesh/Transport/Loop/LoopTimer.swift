import CApusLibUV

/// A libuv timer. Use it only on the loop's thread. It cannot be restarted after `close`.
package final class LoopTimer {
    private let handle: UnsafeMutablePointer<uv_timer_t>
    private let body: @Sendable () -> Void
    private let thread: LoopThread
    /// The period in milliseconds, or nil for a one-shot timer.
    private var period: UInt64?

    package init(on thread: LoopThread, _ body: @escaping @Sendable () -> Void) {
        handle = .allocate(capacity: 1)
        self.body = body
        self.thread = thread
        uv_timer_init(thread.loop, handle)
        // Retain this object for libuv. The `uv_close` callback releases it.
        handle.pointee.data = Unmanaged.passRetained(self).toOpaque()
    }

    deinit { handle.deallocate() }

    /// Starts the timer. Periodic timers fire at multiples of their period, so that timers with the same
    /// period share one thread wake-up. A wake-up costs more CPU time than most callbacks.
    package func start(after delay: Duration, every period: Duration? = nil) {
        self.period = period.map { max(1, Self.millis($0)) }
        arm(after: Self.millis(delay))
    }

    private func arm(after delay: UInt64) {
        guard uv_is_closing(apus_handle(handle)) == 0 else { return }
        var delay = delay
        if let period {
            let beyond = (thread.elapsedMillis + delay) % period
            if beyond > 0 { delay += period - beyond }
        }
        uv_timer_start(handle, { LoopTimer.fromHandle($0)?.fire() }, delay, 0)
    }

    private func fire() {
        if period != nil { arm(after: 1) }
        body()
    }

    package func close() {
        guard uv_is_closing(apus_handle(handle)) == 0 else { return }
        uv_close(apus_handle(handle)) { handle in
            guard let data = handle?.pointee.data else { return }
            Unmanaged<LoopTimer>.fromOpaque(data).release()
        }
    }

    private static func fromHandle(_ handle: UnsafeMutablePointer<uv_timer_t>?) -> LoopTimer? {
        handle?.pointee.data.map { Unmanaged<LoopTimer>.fromOpaque($0).takeUnretainedValue() }
    }

    /// Converts to milliseconds, rounding up so that a timer does not fire early.
    private static func millis(_ duration: Duration) -> UInt64 {
        let (seconds, attoseconds) = duration.components
        guard seconds >= 0, attoseconds >= 0 else { return 0 }
        let rest = (attoseconds + 999_999_999_999_999) / 1_000_000_000_000_000
        return UInt64(clamping: min(seconds, 1 << 40)) * 1000 + UInt64(rest)
    }
}
