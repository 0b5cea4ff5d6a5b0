import Synchronization

/// Reports a hook that a kind declares, but for which Swift calls the default implementation.
///
/// A `mutating` method has the same symbol as a correct one, so `NearMisses` cannot find it at startup.
package final class SkippedHooks: Sendable {
    private struct State {
        var reportedHooks: Set<String> = []
        var handler: (@Sendable (String) -> Void)?
    }

    private let kind: String
    private let declaredHooks: [String]
    private let state: Mutex<State> = Mutex(State())

    init(of definition: some DurableActor, named kind: String) {
        self.kind = kind
        declaredHooks = NearMisses.declaredHooks(of: definition)
    }

    /// Sets the function that receives one message for each skipped hook.
    package func setHandler(_ handler: @escaping @Sendable (String) -> Void) {
        state.withLock { $0.handler = handler }
    }

    func defaultWasCalled(_ hook: String) {
        guard declaredHooks.contains(hook) else { return }
        let isFirstCall = state.withLock { $0.reportedHooks.insert(hook).inserted }
        guard isFirstCall else { return }
        let handler = state.withLock { $0.handler }
        handler?("\(kind): \(Self.warning(about: hook))")
    }

    static func warning(about hook: String) -> String {
        """
        `\(hook)` is never called, because it is `mutating` or a parameter has the wrong type; remove \
        `mutating`, and keep changing values in `State`
        """
    }
}
