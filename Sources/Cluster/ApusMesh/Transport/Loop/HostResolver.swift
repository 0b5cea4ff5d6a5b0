import ApusClusterCore
import Dispatch

/// Resolves the host names of one event loop, so that a slow name server does not keep nodes apart.
///
/// Each name has at most one lookup in flight, on a thread of its own. A caller waits briefly for the result,
/// and otherwise receives the name's last known addresses. Mutual TLS makes an outdated address harmless.
///
/// `@unchecked Sendable`: only the loop's thread accesses the mutable state.
final class HostResolver: @unchecked Sendable {
    struct Settings: Sendable {
        /// How long a caller waits for a lookup if the name has known addresses.
        var refreshWait: Duration = .milliseconds(500)
        /// How long it waits otherwise. This is less than `DeadlineSettings.connect`, so that the error names
        /// the lookup.
        var firstWait: Duration = .milliseconds(2_500)
        var lookUp: @Sendable (MeshAddress) -> HostLookup = HostLookup.perform
    }

    struct Resolution: Sendable {
        /// The newest known addresses. They are empty if no lookup has succeeded.
        var addresses: [SocketAddress]
        /// Why the addresses are missing or may be outdated; nil if a lookup has just returned them.
        var problem: String?
    }

    private struct Waiter {
        let timer: LoopTimer
        let completion: (Resolution) -> Void
    }

    private struct Name {
        var addresses: [SocketAddress] = []
        var lastFailure: String?
        var isLookingUp: Bool = false
        var waiters: [UInt64: Waiter] = [:]
    }

    /// The number of names above which those without a lookup in flight are forgotten.
    private static let namesMax: Int = 4_096

    private weak let loop: EventLoop?
    private let settings: Settings
    private var names: [MeshAddress: Name] = [:]
    private var lastWaiterID: UInt64 = 0

    init(on loop: EventLoop, _ settings: Settings = Settings()) {
        self.loop = loop
        self.settings = settings
    }

    /// Calls `completion` later on the loop's thread, unless the loop has ended.
    func resolve(_ address: MeshAddress, _ completion: @escaping (Resolution) -> Void) {
        guard let loop else { return }
        if names.count > Self.namesMax { names = names.filter(\.value.isLookingUp) }
        var name = names[address] ?? Name()
        if !name.isLookingUp { startLookup(address) }
        name.isLookingUp = true
        lastWaiterID += 1
        let timer = LoopTimer(on: loop.thread) { [self, id = lastWaiterID] in endWait(id, for: address) }
        timer.start(after: name.addresses.isEmpty ? settings.firstWait : settings.refreshWait)
        name.waiters[lastWaiterID] = Waiter(timer: timer, completion: completion)
        names[address] = name
    }

    private func startLookup(_ address: MeshAddress) {
        // A serial queue gets its own thread. libuv's pool would run only two lookups at a time.
        DispatchQueue(label: "apus.lookup").async { [self] in
            let result = settings.lookUp(address)
            loop?.post { self.finishLookup(of: address, result) }
        }
    }

    private func finishLookup(of address: MeshAddress, _ result: HostLookup) {
        guard var name = names[address] else { return }
        switch result {
        case .found(let addresses):
            name.addresses = addresses
            name.lastFailure = nil
        case .failed(let reason): name.lastFailure = reason
        }
        name.isLookingUp = false
        let waiters = exchange(&name.waiters, with: [:])
        names[address] = name
        for waiter in waiters.values { complete(waiter, address, problem: name.lastFailure) }
    }

    private func endWait(_ id: UInt64, for address: MeshAddress) {
        guard let waiter = names[address]?.waiters.removeValue(forKey: id) else { return }
        complete(waiter, address, problem: names[address]?.lastFailure ?? "the name server has not responded")
    }

    private func complete(_ waiter: Waiter, _ address: MeshAddress, problem: String?) {
        waiter.timer.close()
        waiter.completion(
            Resolution(
                addresses: names[address]?.addresses ?? [],
                problem: problem.map { "cannot resolve \(address.host): \($0)" }))
    }
}
