import ApusBase

/// A difference between a stored value and the code, which a deploy check reports (W83).
package struct DeployFinding: Hashable, Sendable {
    package enum Severity: Hashable, Sendable {
        /// The stored work would stop, or continue with other values.
        case problem
        /// The stored data cannot show whether the change is harmless. The check fails unless the operator
        /// accepts this name.
        case undecided(String)
        /// The stored work continues with the same values.
        case warning
        /// Nothing is reported. If `resolves` is set, the undecided findings with that name are withdrawn.
        case compatible(resolves: String? = nil)
    }

    package private(set) var reason: String
    package private(set) var severity: Severity
    private var rollbackReason: String
    private var rollbackSeverity: Severity
    /// The stored property that the code does not read, if that is the finding.
    private var unreadPath: String?
    /// The fact about the code that causes the finding, if it is the same for all actors of a kind.
    private var cause: String?

    /// Returns a text that is equal in two programs if the same fact causes this finding in both. Such a
    /// finding is not the result of a deploy (W140). Returns nil for a problem that stops stored work.
    package func identity(in actor: ActorAddress) -> String? {
        if let cause { return "\(actor.kind.name) \(cause)" }
        return severity == .problem ? nil : "\(actor) \(reason)"
    }

    package func identified(by cause: String) -> DeployFinding {
        var finding: DeployFinding = self
        finding.cause = cause
        return finding
    }

    /// The finding to report if the code is an earlier release, which the operator must not change.
    package var inRollback: DeployFinding {
        var finding: DeployFinding = self
        finding.reason = rollbackReason
        finding.severity = rollbackSeverity
        return finding
    }

    /// The finding for a value that a run, message or schedule has yet to use. The later release may depend
    /// on an unread property, and a deploy cannot repair the effects of continuing without it.
    package var inPendingWork: DeployFinding {
        guard let unreadPath else { return self }
        var finding: DeployFinding = self
        finding.rollbackReason += "; the work continues without this value"
        finding.rollbackSeverity = .undecided(unreadPath)
        return finding
    }

    /// - Parameter advice: The change of the code that avoids the finding. A rollback omits it.
    package init(
        _ reason: String, _ severity: Severity = .problem, advice: String? = nil, inRollback: Severity? = nil
    ) {
        self.reason = advice.map { "\(reason); \($0)" } ?? reason
        self.severity = severity
        let remedy = "; let this work end first, or deploy the later release again to resume it"
        rollbackReason = severity == .problem ? reason + remedy : reason
        rollbackSeverity = inRollback ?? severity
    }

    /// Returns advice for a stored property that a state type does not decode.
    package static func remedy(forUnread path: String, in type: String = "State") -> String {
        """
        add `.renamed("…", formerly: "\(path.split(separator: ".").last ?? "")")` or `.removed("\(path)")` \
        to `static let propertyChanges: [PropertyChange]` in \(type)
        """
    }

    /// Checks that `type` decodes a stored value, reads all of it, and does not change it. Runs user code.
    /// - Parameter state: The coding of a state; nil for a value that is never rewritten, such as a message.
    /// - Parameter isResult: Whether the value is an operation's result, whose type the schema test omits.
    package static func findings<Value: Codable>(
        in stored: [UInt8], as type: Value.Type, subject: String, state: StateCoding? = nil,
        isResult: Bool = false
    ) -> [DeployFinding] {
        let json = state?.withCurrentNames(stored) ?? stored
        do {
            let check = { try compare(json, with: type, subject: subject, state: state, isResult: isResult) }
            return try state == nil ? NumberText.accepting(for: type, in: json, check) : check()
        } catch {
            return [Self("\(subject) cannot be decoded as \(type): \(PayloadCoding.explain(error))")]
        }
    }

    /// Decodes `json` as `type`, and reports each way in which the decoded value differs from the stored one.
    private static func compare<Value: Codable>(
        _ json: [UInt8], with type: Value.Type, subject: String, state: StateCoding?, isResult: Bool
    ) throws -> [DeployFinding] {
        let value = try PayloadCoding.decodeWithPaths(type, from: json)
        if value is NoInput || value is NoOutput { return [] }
        let roundTrips = (try? PayloadCoding.encode(value)) == json
        if roundTrips, !isResult { return [] }

        let trace = try PayloadCoding.trace(type, in: json)
        var found = isResult ? absentOptionals(trace, subject: subject) : []
        if !roundTrips {
            found += try unreadProperties(in: json, decodedAs: value, trace, subject: subject, state: state)
            found += changedValues(in: json, trace, subject: subject)
            found += defaultedProperties(trace, subject: subject)
        }
        // Operations in different scopes can have the same name, so distinguish their types by the members.
        let members: [String] = trace.form == .plain ? JSONContainer(json)?.names?.sorted() ?? [] : []
        return found.map { $0.identified(by: "\($0.cause ?? $0.reason) \(members)") }
    }

    /// Reports the optional properties without a stored value. A nil is not stored, so a rollback cannot tell
    /// it from a property that the later release removed.
    private static func absentOptionals(_ trace: DecodingTrace, subject: String) -> [DeployFinding] {
        let names = trace.all.flatMap { $0.missingNames.subtracting($0.children.keys) }
        return Set(names).sorted().map { name in
            let reason = "\(subject) lacks \"\(name)\", which is nil or was removed by the later release"
            return Self(reason, .compatible(), inRollback: .undecided(name))
                .identified(by: "\(reason) \(trace.paths(lacking: name).sorted())")
        }
    }

    /// Reports the stored properties that the code neither reads nor declares as removed.
    private static func unreadProperties<Value: Codable>(
        in json: [UInt8], decodedAs value: Value, _ trace: DecodingTrace, subject: String, state: StateCoding?
    ) throws -> [DeployFinding] {
        var unread = try UnreadValues(in: json, trace: trace, removed: state?.removals ?? [])
        // Ignore the members that the type encodes without decoding them.
        var setAsidePaths: [String] = []
        if let plain = try? PayloadCoding.encode(trace.value as? Value ?? value) {
            setAsidePaths = (try? unread.reattach(to: plain, of: Value.self, after: .conversion)) ?? []
        }
        let unidentifiedPaths = unread.tree?.unidentifiedPaths.map(\.dotted) ?? []
        let pathsAtRisk = Set(setAsidePaths + unidentifiedPaths)
        let missingNames = Set(trace.all.flatMap(\.missingNames))
        return pathsAtRisk.union(unread.paths).sorted().map { path in
            let finding = Self(unread: path, in: subject, missing: missingNames)
            guard state != nil else { return finding }
            return finding.inState(Value.self, path, isKept: !pathsAtRisk.contains(path))
        }
    }

    /// Reports the values that differ after they are decoded and encoded again.
    private static func changedValues(
        in json: [UInt8], _ trace: DecodingTrace, subject: String
    ) -> [DeployFinding] {
        let changes = Dictionary(grouping: trace.changedValues(in: json)) {
            $0.path.isEmpty ? "value" : $0.path.dotted
        }
        return changes.sorted { $0.key < $1.key }.map { path, values in
            let reason = "the code may read \"\(path)\" in \(subject) as another value than was stored"
            let hashes: [UInt64] = values.map {
                // Sort the bytes of an array, because a set has another order in each process.
                XXH64.hash(
                    $0.stored + ($0.encoded.first == UInt8(ascii: "[") ? $0.encoded.sorted() : $0.encoded))
            }
            return Self(reason, .undecided(path)).identified(by: "\(reason) \(hashes)")
        }
    }

    /// Reports the missing properties that take their default value. Such a property is new, except in a
    /// rollback, where the later release may have erased it.
    private static func defaultedProperties(_ trace: DecodingTrace, subject: String) -> [DeployFinding] {
        let names = trace.all.flatMap { $0.missingNames.intersection($0.children.keys) }
        return Set(names).sorted().map { name in
            let reason = "\(subject) lacks \"\(name)\", so the code reads its default"
            return Self(reason, .warning, inRollback: .undecided(name))
                .identified(by: "\(reason) \(trace.paths(lacking: name).sorted())")
        }
    }

    /// Judges a stored property that the code does not read. If the code also requests `missing` members, the
    /// data cannot distinguish a rename from an unrelated nil or default.
    private init(unread path: String, in subject: String, missing: Set<String>) {
        let text = "the code does not read \"\(path)\" in \(subject)"
        let doubt = ", and finds no \(missing.sorted()); if that is a rename, the code reads nil or a default"
        self = missing.isEmpty ? Self(text, .warning) : Self(text + doubt, .undecided(path))
        unreadPath = path
        cause = text
    }

    /// Turns an unread property into a problem, because a state must declare its removals. A rollback cannot.
    private func inState(_ type: Any.Type, _ path: String, isKept: Bool) -> DeployFinding {
        let name = type is any DurableState.Type ? "\(type)" : "\(type), which must be a DurableState"
        let fate = isKept ? "is kept" : "is set aside if its object changes, because that has no `id` or key"
        var finding: DeployFinding = self
        finding.reason += "; unless this is a rollback, \(Self.remedy(forUnread: path, in: name))"
        finding.rollbackReason = "\(reason); the stored value \(fate)"
        finding.severity = .problem
        return finding
    }
}
