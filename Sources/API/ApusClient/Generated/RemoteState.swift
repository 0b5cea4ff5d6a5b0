import Apus

/// The state of a generated kind. Read its properties directly, as in `state.status`.
///
/// Generated types do not know the server's default values. This wrapper has none either, so a missing
/// property causes a decoding error instead of a wrong value.
@dynamicMemberLookup
public struct RemoteState<Value: Codable & Hashable & Sendable>: DurableState, Hashable {
    private let storage: Value?

    /// The whole state.
    public var wrappedValue: Value {
        // Only `init()` leaves the storage empty, and the client never returns such a state.
        guard let storage else { preconditionFailure("RemoteState() has no value; use init(wrappedValue:)") }
        return storage
    }

    /// Creates a state, for example for a preview.
    public init(wrappedValue: Value) { storage = wrappedValue }

    /// Creates a state that must not be read. `DurableState` requires this initializer.
    public init() { storage = nil }

    public init(from decoder: any Decoder) throws {
        storage = .some(try decoder.singleValueContainer().decode(Value.self))
    }

    public func encode(to encoder: any Encoder) throws { try storage.encode(to: encoder) }

    /// Returns a property of the state.
    public subscript<Member>(dynamicMember path: KeyPath<Value, Member>) -> Member {
        wrappedValue[keyPath: path]
    }
}
