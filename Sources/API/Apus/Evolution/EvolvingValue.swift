/// Decodes and encodes a loop state or a connection state without losing the members that its type does not
/// read. If the type is a `DurableState`, its `propertyChanges` apply.
struct EvolvingValue<Value: Codable> {
    private let coding: StateCoding = StateCoding(
        Value.self as? any DurableState.Type ?? NoState.self, migrates: false)
    private var unreadValues: UnreadValues?

    var unreadPaths: [String] { Set(unreadValues?.paths ?? []).sorted() }

    /// Collects the unread members of a stored value, which `encode` then adds to each new value.
    mutating func keepUnreadMembers(of stored: [UInt8]) throws {
        unreadValues = try coding.read(Value.self, from: stored, coding.removals).unreadValues
    }

    func decode(_ stored: [UInt8]) throws -> Value {
        try PayloadCoding.decodeWithPaths(Value.self, from: coding.withCurrentNames(stored))
    }

    mutating func encode(_ value: Value) throws -> [UInt8] {
        let plain = try PayloadCoding.encode(value)
        unreadValues = unreadValues?.reattached(plain)
        return try coding.storedForm(unreadValues?.mergedJSON ?? plain)
    }
}
