import Synchronization

/// Decodes and encodes a loop state or a connection state without losing the members that its type does not
/// read. If the type is a `DurableState`, its `propertyChanges` apply.
struct EvolvingValue<Value: Codable> {
    private let coding: StateCoding = .shared(for: Value.self)
    private var unreadValues: UnreadValues?

    /// Decodes a stored value and collects its unread members, which `encode` then adds to each new value.
    mutating func load(_ stored: [UInt8]) throws -> Value {
        // Only objects can have unread members.
        guard stored.contains(UInt8(ascii: "{")) else { return try decode(stored) }
        if !coding.renames.isEmpty { try coding.validate(kind: "\(Value.self)") }
        let loaded = try coding.read(Value.self, from: stored)
        unreadValues = loaded.unreadValues
        unreadValues?.comparesRootID = true
        return loaded.state
    }

    /// Decodes a stored value for read-only use, without collecting its unread members.
    func decode(_ stored: [UInt8]) throws -> Value {
        try PayloadCoding.decodeWithPaths(Value.self, from: coding.withCurrentNames(stored))
    }

    /// Returns the stored form of `value` with the unread members. Set-aside values are kept only as far as
    /// the result fits in `limit` bytes.
    mutating func encode(_ value: Value, limit: Int = RecordedValue.bytesMax) throws -> [UInt8] {
        let plain = try PayloadCoding.encode(value)
        try unreadValues?.reattach(to: plain, of: Value.self)
        return try unreadValues?.storedForm(of: plain, coding: coding, limit: limit)
            ?? coding.storedForm(plain)
    }
}

extension StateCoding {
    private static let byType: Mutex<[ObjectIdentifier: StateCoding]> = Mutex([:])

    /// Returns the cached coding of a loop state or a connection state, which applies no migrations.
    package static func shared(for type: Any.Type) -> StateCoding {
        if let coding = byType.withLock({ $0[ObjectIdentifier(type)] }) { return coding }
        // `propertyChanges` is user code and may trap, so it must not run under the lock.
        let coding = StateCoding(type as? any DurableState.Type ?? NoState.self, migrates: false)
        byType.withLock { $0[ObjectIdentifier(type)] = coding }
        return coding
    }
}
