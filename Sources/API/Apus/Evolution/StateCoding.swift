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
        /// The plain `Codable` encoding of `state`, or nil if encoding failed.
        var nativeJSON: [UInt8]?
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
        try validateMigrationChain(kind: kind)
        try validatePaths(kind: kind)
        try validateRenamesAreIndependent(kind: kind)
    }

    /// Throws unless each migration returns the next migration's source, and the last returns the state type.
    private func validateMigrationChain(kind: String) throws {
        let expected: [any DurableState.Type] = migrations.dropFirst().map { $0.source } + [type]
        for (migration, next) in zip(migrations, expected) where migration.target != next {
            throw EvolutionError(
                """
                \(kind): the state migration from \(migration.source) must return \(next), not \
                \(migration.target)
                """)
        }
    }

    /// Throws if a rename or a removal has a malformed path or former name.
    private func validatePaths(kind: String) throws {
        for change in renames + removals where !change.isWellFormed {
            throw EvolutionError(
                """
                \(kind): the property change "\(change.path.dotted)" is invalid; write a path such as \
                "items.*.name", and a former name without a path
                """)
        }
    }

    /// Renames apply in order, so a rename must not touch a name that an earlier one has assigned or used.
    private func validateRenamesAreIndependent(kind: String) throws {
        for (index, later) in renames.enumerated() {
            for earlier in renames[..<index] where earlier.sharesName(with: later) {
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
        if hasPendingMigration(stored) {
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

    /// Returns the state that the actor would have after waking. Runs user code.
    package func currentState(of stored: [UInt8]) throws -> CurrentState {
        let stateType: any DurableState.Type = type
        return try currentState(of: stored, as: stateType)
    }

    private func currentState<State: DurableState>(
        of stored: [UInt8], as _: State.Type
    ) throws -> CurrentState {
        var loaded = try load(State.self, from: stored)
        let plain = try loaded.nativeJSON ?? PayloadCoding.encode(loaded.state)
        var declared = try storedForm(plain)
        // Keep the stored order of sets, which would otherwise differ in each response.
        if declared != stored, Self.unorderedHash(of: declared) == Self.unorderedHash(of: stored) {
            declared = stored
        }
        let whole = try loaded.unreadValues?.storedForm(of: plain, coding: self, limit: 2 << 20)
        return CurrentState(declared: Payload(declared), whole: Payload(whole ?? declared))
    }

    /// Returns the coding that decodes `stored`: that of its first pending migration's source, or this one.
    package func reader(of stored: [UInt8]) -> StateCoding {
        guard let pending = migrations.dropFirst(Self.version(of: stored)).first else { return self }
        return StateCoding(pending.source, removing: removals)
    }

    /// Decodes and migrates a stored state, and collects the members that `State` does not decode so that
    /// they can be preserved. Throws if a newer release has applied a migration that this code lacks.
    func load<State: DurableState>(_: State.Type, from stored: [UInt8]) throws -> LoadedState<State> {
        let version = Self.version(of: stored)
        if version == migrations.count { return try read(State.self, from: stored) }
        guard version < migrations.count else {
            throw EvolutionError(
                """
                the state has applied migration \(version), which this code does not declare; \
                deploy the newer release
                """)
        }
        let source: any DurableState.Type = migrations[version].source
        return try migrate(stored, from: source, through: migrations[version...])
    }

    /// Decodes `stored` as `source`, and applies the `pending` migrations. Throws if that would erase a
    /// member that `source` does not decode, because no migration has seen its value.
    private func migrate<Source: DurableState, State: DurableState>(
        _ stored: [UInt8], from source: Source.Type, through pending: ArraySlice<StateMigration>
    ) throws -> LoadedState<State> {
        let original = try reader(of: stored).read(source, from: stored)
        var converted: any DurableState = original.state
        for migration in pending {
            converted = try migration.convert(converted)
        }
        guard let state = converted as? State else {
            throw EvolutionError("the last state migration must return \(State.self)")
        }
        let plain = try PayloadCoding.encode(state)
        let unread = try original.unreadValues.map {
            try Self.carry($0, from: source, to: State.self, encodedAs: plain)
        }
        return LoadedState(state: state, nativeJSON: plain, unreadValues: unread)
    }

    /// Moves unread members to a migrated state. Throws if a member is neither kept nor set aside.
    private static func carry<State: DurableState>(
        _ original: UnreadValues, from source: any DurableState.Type, to target: State.Type,
        encodedAs json: [UInt8]
    ) throws -> UnreadValues {
        var unread = original
        let setAsidePaths = try unread.reattach(to: json, of: target, after: .conversion)
        let lostPaths = Set(original.paths).subtracting(setAsidePaths + unread.paths)
        if let lost = lostPaths.min() {
            throw EvolutionError(
                """
                the state migration would erase "\(lost)"; add that property to \(source), or declare it as \
                removed
                """)
        }
        return unread
    }

    /// Decodes a stored value without migrating it, and collects the members that `State` does not decode.
    func read<State: Codable>(_: State.Type, from stored: [UInt8]) throws -> LoadedState<State> {
        let json = withCurrentNames(stored)
        let state = try PayloadCoding.decodeWithPaths(State.self, from: json)
        var collections: EncodedCollections? = EncodedCollections()
        let plain: [UInt8]
        do {
            let changedJSON = try PayloadCoding.encode(state, previous: json, &collections)
            // The encoder returns nil if the encoding equals `previous`.
            plain = changedJSON ?? json
        } catch {
            // A state that cannot be encoded can still be read. Storing it reports the error.
            return try addingUnreadValues(in: json, to: LoadedState(state: state, nativeJSON: nil))
        }
        let loaded = LoadedState(state: state, nativeJSON: plain, collections: collections)
        // If encoding reproduces the stored bytes, the type decoded every member, so skip the slow trace.
        // A set is encoded in a different order each time, so the comparison must ignore element order.
        let isReproduced = plain == json || Self.unorderedHash(of: plain) == Self.unorderedHash(of: json)
        if isReproduced { return loaded }
        return try addingUnreadValues(in: json, to: loaded)
    }

    /// Decodes `json` again with a trace, to find the members that `State` ignores. If there are any, the
    /// result has the traced state, to whose objects they belong. Otherwise returns `decoded`.
    private func addingUnreadValues<State: Codable>(
        in json: [UInt8], to decoded: LoadedState<State>
    ) throws -> LoadedState<State> {
        var loaded = decoded
        let trace = try PayloadCoding.trace(State.self, in: json)
        var unread = try UnreadValues(in: json, trace: trace, removed: removals)
        guard !unread.isEmpty else { return loaded }
        // Continue with the traced value, because each decoding can generate other defaults, such as an `id`.
        // If it cannot be encoded, keep the first decoding, because reading must still succeed.
        if let state = trace.value as? State, let plain = try? PayloadCoding.encode(state) {
            loaded = LoadedState(state: state, nativeJSON: plain)
        }
        // The type may encode members that it does not decode. Those need no preserving.
        if let plain = loaded.nativeJSON {
            try unread.reattach(to: plain, of: State.self, after: .conversion)
        }
        if !unread.isEmpty { loaded.unreadValues = unread }
        return loaded
    }

    /// A hash that ignores the order of array elements, which differs each time that a set is decoded.
    private static func unorderedHash(of json: [UInt8]) -> Int {
        json.split { $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "[") || $0 == UInt8(ascii: "]") }
            .reduce(0) { $0 &+ $1.hashValue }
    }

    /// Returns the number of applied migrations. A malformed number counts as newer than any code.
    private static func version(of stored: [UInt8]) -> Int {
        guard stored.starts(with: versionPrefix) else { return 0 }
        let digits = stored[versionPrefix.count...].prefix { UInt8(ascii: "0")...UInt8(ascii: "9") ~= $0 }
        return Int(String(decoding: digits, as: UTF8.self)) ?? .max
    }

    /// Reverses `storedForm`: removes the migration version, and applies the current property names.
    ///
    /// If an earlier release renamed a property without declaring it, both names can have a value. The two
    /// members are swapped so that neither value is lost.
    func withCurrentNames(_ stored: [UInt8]) -> [UInt8] {
        var json = stored
        let hasVersionMember = Self.version(of: stored) > 0
        if hasVersionMember {
            json = JSONContainer.editing(json, at: []) { root in root[Self.versionName] = nil }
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

    package func hasPendingMigration(_ stored: [UInt8]) -> Bool {
        !migrations.isEmpty && Self.version(of: stored) < migrations.count
    }

    /// Whether a stored state has a pending migration or a removed property. Runs no user code.
    package func isOutdated(_ stored: [UInt8]) -> Bool {
        if hasPendingMigration(stored) { return true }
        guard !removals.isEmpty else { return false }
        let json = withCurrentNames(stored)
        return removals.contains { $0.hasValue(in: json) }
    }

    // MARK: Writing

    /// Converts a state's JSON for storage: restores former property names and adds the migration version.
    func storedForm(_ json: [UInt8]) throws -> [UInt8] {
        var json = json
        for rename in renames.reversed() {
            guard let name = rename.path.last, let former = rename.formerName else { continue }
            json = JSONContainer.editing(json, at: rename.path.dropLast()) { object in
                // Undo the swap of `withCurrentNames`. It swaps only if the former name is present, so
                // a nil property needs an explicit null when there is a displaced value.
                let displaced = object[former]
                let placeholder = displaced == nil ? nil : Payload.null.bytes
                object[former] = object[name] ?? placeholder
                object[name] = displaced
            }
        }
        return migrations.isEmpty ? json : try addingVersion(to: json)
    }

    /// Inserts the number of applied migrations as the first member, where `version(of:)` expects it.
    private func addingVersion(to json: [UInt8]) throws -> [UInt8] {
        guard json.first == UInt8(ascii: "{") else {
            throw EvolutionError("a state with migrations must be encoded as a JSON object")
        }
        let hasMembers = json.count > "{}".utf8.count
        let separator = hasMembers ? "," : ""
        let header: [UInt8] = Self.versionPrefix + "\(migrations.count)\(separator)".utf8
        return header + json.dropFirst()
    }

    // MARK: Reporting

    /// Records that the problem at `path` was reported, and returns whether the caller should log it. Returns
    /// false for repeats, and after `reportedPathsMax` distinct paths.
    package func markReported(path: String) -> Bool {
        reportedPaths.withLock { paths in
            guard paths.count < Self.reportedPathsMax else { return false }
            return paths.insert(path).inserted
        }
    }
}
