import Synchronization

/// Finds out whether Swift uses the default implementation of a setting, such as `retention`.
///
/// The value cannot show that, because a declared setting may equal the default.
enum DefaultSetting {
    private struct Use: Hashable {
        let owner: ObjectIdentifier
        let name: String
    }

    private final class Probe: Sendable { let uses: Mutex<Set<Use>> = Mutex([]) }

    @TaskLocal private static var probe: Probe?

    /// Returns `value`. Each default implementation calls this method.
    static func value<Value>(_ value: Value, of owner: Any.Type, named name: String = #function) -> Value {
        probe?.uses.withLock { _ = $0.insert(Use(owner: ObjectIdentifier(owner), name: name)) }
        return value
    }

    /// Whether `read` calls the default implementation of the setting `name` for `owner`.
    static func isUsed(_ name: String, by owner: Any.Type, _ read: () -> Any) -> Bool {
        let used = Probe()
        _ = $probe.withValue(used, operation: read)
        return used.uses.withLock { $0.contains(Use(owner: ObjectIdentifier(owner), name: name)) }
    }
}
