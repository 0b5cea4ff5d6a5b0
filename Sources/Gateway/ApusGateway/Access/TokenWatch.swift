import NIOCore
import Synchronization

/// A connection that must end its requests and subscriptions when its token becomes invalid.
protocol TokenHolder: AnyObject {
    func checkToken()
}

/// Checks the tokens of an event loop's connections twice a second, with one timer for all of them.
final class TokenWatch: Sendable {
    private struct State {
        var holders: [ObjectIdentifier: NIOLoopBound<any TokenHolder>] = [:]
        var isScheduled = false
    }

    private let loop: any EventLoop
    private let state = Mutex(State())

    init(loop: any EventLoop) { self.loop = loop }

    func add(_ holder: any TokenHolder) {
        let bound = NIOLoopBound(holder, eventLoop: loop)
        let isFirst = state.withLock { state in
            state.holders[ObjectIdentifier(bound.value)] = bound
            defer { state.isScheduled = true }
            return !state.isScheduled
        }
        if isFirst { scheduleCheck() }
    }

    func remove(_ holder: any TokenHolder) {
        let id = ObjectIdentifier(holder)
        state.withLock { $0.holders[id] = nil }
    }

    private func scheduleCheck() {
        loop.scheduleTask(in: .milliseconds(500)) { [self] in
            let holders = state.withLock { state in
                state.isScheduled = !state.holders.isEmpty
                return state.holders.values
            }
            for holder in holders { holder.value.checkToken() }
            if !holders.isEmpty { scheduleCheck() }
        }
    }
}
