import ApusProtocol
import Synchronization

/// Converts between a state type and its stored JSON.
///
/// Unlike the type's `Codable` encoding, the stored JSON uses the former names of renamed properties, keeps
/// the members that the type does not decode ("unread values"), and records the number of applied migrations.
package final class StateCoding: Sendable {
    /// A decoded state, with the data needed to store it again.
    struct LoadedState<State> {
        var state: State
        /// The plain `Codable` encoding of `state`, or an empty array if encoding failed.
        var nativeJSON: [UInt8]
        var collections: EncodedCollections?
        var unreadValues: UnreadValues?
    }

    /// The JSON prefix of a migrated state. The number of applied migrations follows the prefix.
    private static let versionPrefix: [UInt8] = Array("{\"\(versionName)\":".utf8)
    private static let versionName: String = "$apusVersion"
    private static let reportedPathsMax: Int = 100

    package let type: any DurableState.Type
    package let migrations: [StateMigration]
    /// The property renames, ordered so that an object is renamed before its members.
    package let renames: [PropertyChange]
    package let removals: [PropertyChange]
    private let reportedPaths: Mutex<Set<String>> = Mutex([])

    package init(_ type: any DurableState.Type, migrates: Bool = true, removing: [PropertyChange] = []) {
        self.type = type
        migrations = migrates ? type.stateMigrations : []
        let changes = type.propertyChanges
        renames = changes.filter { $0.formerName != nil }.sorted { $0.path.count < $1.path.count }
        removals = changes.filter { $0.formerName == nil } + removing
    }

    /// Whether the state's `Codable` encoding can be stored without renaming properties or adding a version.
    var storesNativeJSON: Bool { migrations.isEmpty && renames.isEmpty }

    /// Throws if the migrations do not form a chain that ends at the state type, or if a property change is
    /// malformed.
    func validate(kind: String) throws {
        let expected: [any DurableState.Type] = migrations.dropFirst().map { $0.source } + [type]
        for (migration, next) in zip(migrations, expected) where migration.target != next {
            throw EvolutionError(
                """
                \(kind): the state migration from \(migration.source) must return \(next), not \
                \(migration.target)
                """)
        }
        for change in renames + removals
        where change.path.contains("") || change.path.last == "*" || change.formerName?.contains(".") == true
        {
            throw EvolutionError(
                """
                \(kind): the property change "\(change.path.dotted)" is invalid; write a path such as \
                "items.*.name", and a former name without a path
                """)
        }
        // Renames apply in order, so a rename must not touch a name that an earlier one has assigned or used.
        for (index, later) in renames.enumerated() {
            let former = later.path.dropLast() + [later.formerName ?? ""]
            for earlier in renames[..<index]
            where earlier.matches(later.path) || earlier.matches(Array(former))
                || earlier.formerName == later.formerName && earlier.path.dropLast() == later.path.dropLast()
            {
                throw EvolutionError(
                    """
                    \(kind): the renames of "\(earlier.path.dotted)" and "\(later.path.dotted)" use the same \
                    name; to exchange or reuse names, keep the stored names with CodingKeys
                    """)
            }
        }
    }

    // MARK: Reading

    /// Decodes and migrates a stored state for read-only use. Members that the type does not decode are
    /// dropped.
    func decode<State: DurableState>(_: State.Type, from stored: [UInt8]) throws -> State {
        guard Self.version(of: stored) >= migrations.count else {
            return try load(State.self, from: stored).state
        }
        return try PayloadCoding.decode(State.self, from: withCurrentNames(stored))
    }

    /// Applies migrations and renames to the `state` member of an actor's JSON description, so that it
    /// decodes as `State`.
    package static func migratingState<State: DurableState>(
        _: State.Type, in description: [UInt8]
    ) throws -> [UInt8] {
        let coding = StateCoding(State.self)
        guard !coding.storesNativeJSON, var document = JSONContainer(description),
            let stored = document["state"]
        else { return description }
        document["state"] = try PayloadCoding.encode(coding.decode(State.self, from: stored))
        return document.json
    }

    /// Returns the coding that decodes `stored`: that of its first pending migration's source, or this one.
    package func reader(of stored: [UInt8]) -> StateCoding {
        guard let pending = migrations.dropFirst(Self.version(of: stored)).first else { return self }
        return StateCoding(pending.source, removing: removals)
    }

    /// Decodes and migrates a stored state, and collects the members that `State` does not decode so that
    /// they can be preserved.
    func load<State: DurableState>(_: State.Type, from stored: [UInt8]) throws -> LoadedState<State> {
        let version = Self.version(of: stored)
        guard version != migrations.count else { return try read(State.self, from: stored) }
        guard version < migrations.count else {
            throw EvolutionError(
                """
                the state has applied migration \(version), which this code does not declare; \
                deploy the newer release
                """)
        }
        func readSource<Source: DurableState>(_: Source.Type) throws -> (any DurableState, UnreadValues?) {
            let loaded = try reader(of: stored).read(Source.self, from: stored)
            return (loaded.state, loaded.unreadValues)
        }
        let source = migrations[version].source
        var (old, unread) = try readSource(source)
        for migration in migrations[version...] { old = try migration.convert(old) }
        guard let state = old as? State else {
            throw EvolutionError("the last state migration must return \(State.self)")
        }
        let plain = try PayloadCoding.encode(state)
        let paths = Set(unread?.paths ?? [])
        let setAside = try unread?.reattach(to: plain, of: State.self, isTurn: false) ?? []
        if let lost = paths.subtracting(setAside + (unread?.paths ?? [])).min() {
            throw EvolutionError(
                """
                the state migration would erase "\(lost)"; add that property to \(source), or declare it as \
                removed
                """)
        }
        return LoadedState(state: state, nativeJSON: plain, unreadValues: unread)
    }

    func read<State: Codable>(_: State.Type, from stored: [UInt8]) throws -> LoadedState<State> {
        let json = withCurrentNames(stored)
        var loaded = LoadedState(
            state: try PayloadCoding.decodeWithPaths(State.self, from: json), nativeJSON: json)
        loaded.collections = EncodedCollections()
        do {
            loaded.nativeJSON =
                try PayloadCoding.encode(loaded.state, previous: json, &loaded.collections) ?? json
        } catch { (loaded.nativeJSON, loaded.collections) = ([], nil) }
        // If encoding reproduces the stored bytes, the type decoded every member, so skip the slow trace.
        let plain = loaded.nativeJSON
        if plain == json || Self.unorderedHash(of: plain) == Self.unorderedHash(of: json) { return loaded }
        let trace = try PayloadCoding.trace(State.self, in: json)
        var unread = try UnreadValues(in: json, trace, removed: removals)
        guard !unread.isEmpty else { return loaded }
        // Continue with the traced value, because each decoding can generate other defaults, such as an `id`.
        if let state = trace.value as? State, let plain = try? PayloadCoding.encode(state) {
            loaded = LoadedState(state: state, nativeJSON: plain)
        }
        if !loaded.nativeJSON.isEmpty {
            try unread.reattach(to: loaded.nativeJSON, of: State.self, isTurn: false)
        }
        if !unread.isEmpty { loaded.unreadValues = unread }
        return loaded
    }

    /// A hash that ignores the order of array elements, which differs each time that a set is decoded.
    private static func unorderedHash(of json: [UInt8]) -> Int {
        json.split { $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "[") || $0 == UInt8(ascii: "]") }
            .reduce(0) { $0 &+ $1.hashValue }
    }

    private static func version(of stored: [UInt8]) -> Int {
        guard stored.starts(with: versionPrefix) else { return 0 }
        let digits = stored[versionPrefix.count...].prefix { 0x30...0x39 ~= $0 }
        return Int(String(decoding: digits, as: UTF8.self)) ?? .max
    }

    // Converts stored JSON to the current property names. If an earlier release renamed a property without
    // declaring it, both names can have a value. Swap the two members so that neither value is lost.
    func withCurrentNames(_ stored: [UInt8]) -> [UInt8] {
        var json = stored
        if Self.version(of: stored) > 0 {
            json = JSONContainer.editing(json, at: []) { $0[Self.versionName] = nil }
        }
        for rename in renames {
            guard let name = rename.path.last, let former = rename.formerName else { continue }
            json = JSONContainer.editing(json, at: rename.path.dropLast()) { object in
                guard let value = object[former] else { return }
                object[former] = object[name]
                object[name] = value
            }
        }
        return json
    }

    /// Whether a stored state has a pending migration or a removed property. Runs no user code.
    package func isOutdated(_ stored: [UInt8]) -> Bool {
        var isOutdated = !migrations.isEmpty && Self.version(of: stored) < migrations.count
        guard !isOutdated, !removals.isEmpty else { return isOutdated }
        let json = withCurrentNames(stored)
        for removal in removals {
            _ = JSONContainer.editing(json, at: removal.path.dropLast()) { object in
                if let name = removal.path.last, object[name] != nil { isOutdated = true }
            }
        }
        return isOutdated
    }

    // MARK: Writing

    /// Converts a state's JSON for storage: restores former property names and adds the migration version.
    func storedForm(_ json: [UInt8]) throws -> [UInt8] {
        var json = json
        for rename in renames.reversed() {
            guard let name = rename.path.last, let former = rename.formerName else { continue }
            json = JSONContainer.editing(json, at: rename.path.dropLast()) { object in
                let other = object[former]
                object[former] = object[name] ?? other.map { _ in Payload.null.bytes }
                object[name] = other
            }
        }
        guard !migrations.isEmpty else { return json }
        guard json.first == UInt8(ascii: "{") else {
            throw EvolutionError("a state with migrations must be encoded as a JSON object")
        }
        return Self.versionPrefix + "\(migrations.count)\(json.count > 2 ? "," : "")".utf8 + json.dropFirst()
    }

    // MARK: Reporting

    /// Records that the problem at `path` was reported, and returns whether the caller should log it. Returns
    /// false for repeats, and after `reportedPathsMax` distinct paths.
    package func markReported(path: String) -> Bool {
        reportedPaths.withLock { $0.count < Self.reportedPathsMax && $0.insert(path).inserted }
    }
}
