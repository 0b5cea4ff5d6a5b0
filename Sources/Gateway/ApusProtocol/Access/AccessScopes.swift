/// The permissions that a token grants.
///
/// Some scopes include others, so use `allow(_:)` instead of `contains(_:)` to check a permission:
///
/// ```swift
/// let scopes: AccessScopes = .operate
/// scopes.allow(.read)  // true
/// ```
public struct AccessScopes: OptionSet, Hashable, Sendable {
    public let rawValue: UInt8

    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// Permission to read the descriptions, histories and databases of actors.
    public static let read = Self(rawValue: 1)
    /// Permission to create actors, call their actions, send to their queues and subscribe to their events.
    public static let call = Self(rawValue: 2)
    /// Permission to manage runs, modify databases directly and delete actors. It includes `read` and `call`.
    public static let operate = Self(rawValue: 4)
    /// Permission to inspect and change the cluster, and to manage access tokens.
    public static let cluster = Self(rawValue: 8)
    /// Permission to watch changes to an actor's state and run status. It does not allow reading the history
    /// or the database. The `read` scope includes this permission.
    public static let follow = Self(rawValue: 16)
    /// Permission to cancel runs. `operate` includes it.
    public static let cancel = Self(rawValue: 32)
    /// Permission to run the jobs of the remote tasks that the token names. `operate` includes it for all
    /// tasks, unless the token is restricted to kinds or keys.
    public static let work = Self(rawValue: 64)

    /// All permissions.
    public static let all: Self = [.read, .call, .operate, .cluster]

    private static let namedScopes: [(String, Self)] = [
        ("read", .read), ("call", .call), ("operate", .operate), ("cluster", .cluster), ("follow", .follow),
        ("cancel", .cancel), ("work", .work),
    ]

    package static var allNames: [String] { namedScopes.map(\.0) }

    /// Creates a scope from its case-insensitive name, such as `read`. Returns `nil` for an unknown name.
    public init?(name: String) {
        guard let scope = Self.namedScopes.first(where: { $0.0 == name.lowercased() }) else { return nil }
        self = scope.1
    }

    /// The names of the scopes in this set.
    public var names: [String] { Self.namedScopes.filter { contains($0.1) }.map(\.0) }

    /// These scopes, plus `read` and `call` if they contain `operate`.
    var withImpliedScopes: Self { contains(.operate) ? union([.read, .call]) : self }

    /// Returns whether this set grants every scope in `needed`, either directly or through a broader scope.
    public func allow(_ needed: Self) -> Bool {
        var granted = withImpliedScopes
        if granted.contains(.read) { granted.insert(.follow) }
        if granted.contains(.operate) { granted.formUnion([.cancel, .work]) }
        return granted.isSuperset(of: needed)
    }
}
