import NIOCore

/// Enforces the timeouts of one connection, as computed by `ConnectionDeadlines`. Used only on the
/// connection's event loop.
///
/// A new timer is scheduled only if it is due before the current timer, so ordinary traffic schedules none.
/// Outdated timers are left to fire without effect, because cancellation in NIO searches all of the event
/// loop's timers.
final class ConnectionTimer {
    /// Called to close the connection after a timeout.
    var onClose: (CloseReason) -> Void = { _ in }
    /// Called when an idle WebSocket or event stream needs a keep-alive message.
    var onPing: () -> Void = {}

    private let loop: any EventLoop
    private var deadlines: ConnectionDeadlines
    /// The due time of the earliest scheduled timer.
    private var timerDeadline: Duration?
    private var isEnded = false

    init(loop: any EventLoop, settings: ConnectionDeadlines.Settings) {
        self.loop = loop
        deadlines = ConnectionDeadlines(settings: settings, now: loop.uptime)
        arm()
    }

    func record(_ activity: ConnectionDeadlines.Activity) {
        deadlines.record(activity, now: loop.uptime)
        arm()
    }

    /// Replaces the default interval of keep-alive comments, from the next recorded activity.
    func setHeartbeat(_ interval: Duration?) { deadlines.requestedHeartbeat = interval }

    func recordUpgrade() {
        deadlines.recordUpgrade(now: loop.uptime)
        arm()
    }

    func setWriteState(pending: Bool) {
        deadlines.setWriteState(pending: pending, now: loop.uptime)
        if pending { arm() }
    }

    /// Restarts the write timeout, or stops it if all output has been written.
    func recordWriteProgress(isComplete: Bool = false) {
        guard !isComplete else { return setWriteState(pending: false) }
        deadlines.recordWriteProgress(now: loop.uptime)
    }

    /// Disables the timer and releases the callbacks, which retain the connection.
    func end() {
        isEnded = true
        onClose = { _ in }
        onPing = {}
    }

    /// Sends a ping or closes the connection if a deadline has passed. Call this only from the timer: closing
    /// during a read or write would invalidate the state of the connection's handlers.
    private func checkDeadlines() {
        guard !isEnded else { return }
        switch deadlines.check(now: loop.uptime) {
        case .wait: arm()
        case .ping:
            arm()
            onPing()
        case .close(let reason):
            // Stop the timer so that `onClose` is called only once. The linger timeout limits how long
            // closing can take.
            let close = onClose
            end()
            close(reason)
        }
    }

    private func arm() {
        guard !isEnded else { return }
        let moment = deadlines.nextDeadline
        if let timerDeadline, timerDeadline <= moment { return }
        timerDeadline = moment
        let nanoseconds =
            moment.components.seconds * 1_000_000_000 + moment.components.attoseconds / 1_000_000_000
        let bound = NIOLoopBound(self, eventLoop: loop)
        loop.scheduleTask(deadline: .uptimeNanoseconds(UInt64(clamping: nanoseconds))) {
            bound.value.timerFired(moment)
        }
    }

    private func timerFired(_ moment: Duration) {
        if timerDeadline == moment { timerDeadline = nil }
        checkDeadlines()
    }
}

/// The first handler of a connection's pipeline. It reports read activity to the `ConnectionTimer`.
final class ActivityHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    /// The number of bytes that were read since `messageEnded`.
    private(set) var unfinishedBytes: Int = 0
    /// Returns the connection's current activity. The active protocol handler sets this closure.
    var activity: (_ hasUnfinishedBytes: Bool) -> ConnectionDeadlines.Activity = { _ in .handshake }
    let timer: ConnectionTimer
    /// This handler's context. Bytes written through it skip the HTTP and WebSocket encoders, but still pass
    /// through TLS.
    private(set) var context: ChannelHandlerContext?

    init(watch: ConnectionTimer) { self.timer = watch }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func messageEnded() { unfinishedBytes = 0 }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        unfinishedBytes += unwrapInboundIn(data).readableBytes
        context.fireChannelRead(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        let now = activity(unfinishedBytes > 0)
        timer.record(now)
        // Request one more read while the response is pending. Otherwise, pausing and resuming reads would
        // cost two system calls per request. Backpressure still applies if the client sends more data.
        if now == .answering, unfinishedBytes == 0 { context.read() }
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer.end()
        activity = { _ in .handshake }
        context.fireChannelInactive()
    }
}

extension EventLoop {
    var uptime: Duration { .nanoseconds(Int64(clamping: now.uptimeNanoseconds)) }
}

extension Channel {
    func close(after delay: Duration) {
        eventLoop.scheduleTask(in: TimeAmount(delay)) { self.close(promise: nil) }
    }
}
