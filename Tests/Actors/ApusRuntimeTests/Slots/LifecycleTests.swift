import ApusProtocol
import Testing

@testable import ApusRuntime

@Suite("Actor lifecycle")
struct LifecycleTests {
    private static let transitions: [@Sendable (inout Lifecycle) -> Void] = [
        { $0.leave() }, { $0.leave(.reload) }, { _ = $0.beginUnloading() }, { $0.finishUnloading() },
        { $0.markLost() }, { $0.blockCode(.stopping) }, { $0.unblockCode() }, { $0.endCommandOnlyMode() },
    ]

    private func rank(_ lifecycle: Lifecycle) -> Int {
        switch lifecycle {
        case .active: 0
        case .leaving: 1
        case .unloading: 2
        case .unloaded: 3
        case .lost: 4
        }
    }

    @Test("No sequence of transitions moves backward or leaves a final stage")
    func stagesNeverMoveBackward() {
        var reached: [Lifecycle] = [.active(.enabled), .active(.commandOnly(.moved))]
        var index = 0
        while index < reached.count {
            let before = reached[index]
            for transition in Self.transitions {
                var after = before
                transition(&after)
                #expect(before.isInMemory ? rank(after) >= rank(before) : rank(after) == rank(before))
                if !reached.contains(after) { reached.append(after) }
            }
            index += 1
        }
        #expect(Set(reached.map(rank)).count == 5)
    }

    @Test("An actor is unloaded once, and only after it has started to leave")
    func actorUnloadsOnce() {
        var lifecycle = Lifecycle.active(.enabled)
        var results = [lifecycle.beginUnloading()]
        lifecycle.leave()
        results.append(lifecycle.beginUnloading())
        lifecycle.leave(.reload)
        results.append(lifecycle.beginUnloading())
        #expect(results == [false, true, false])
        #expect(lifecycle == .unloading(.enabled, .reload))
    }

    @Test("A departure is kept until it is explicitly replaced")
    func departureIsKeptUntilReplaced() {
        var lifecycle = Lifecycle.active(.enabled)
        lifecycle.leave(.releaseAndReload)
        lifecycle.leave()
        #expect(lifecycle.departure == .releaseAndReload)
        lifecycle.leave(.unload)
        #expect(lifecycle.departure == .unload)
    }

    @Test("Blocked code stays blocked through every stage")
    func blockedCodeStaysBlocked() {
        var lifecycle = Lifecycle.active(.enabled)
        lifecycle.blockCode(.moved)
        lifecycle.leave()
        #expect(lifecycle.rejection == .moved)
        lifecycle.markLost()
        #expect(lifecycle == .lost(.blocked(.moved)))
    }

    @Test("An actor that was loaded for one command stays command-only until it is explicitly kept")
    func commandOnlyLastsUntilKept() {
        var lifecycle = Lifecycle.active(.commandOnly(.moved))
        lifecycle.unblockCode()
        #expect(lifecycle == .active(.commandOnly(nil)))
        lifecycle.blockCode(.stopping)
        #expect(lifecycle.isCommandOnly)
        lifecycle.endCommandOnlyMode()
        #expect(lifecycle == .active(.blocked(.stopping)))
    }
}
