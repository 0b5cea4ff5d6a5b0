import ApusProtocol

/// A difference between a stored value and the code, which a deploy check reports (W83).
package struct DeployFinding: Hashable, Sendable {
    package enum Severity: Sendable {
        /// The stored work would stop, or continue with other values.
        case problem
        /// A stored property is not read and may have been renamed. It is a problem, except in a rollback,
        /// where the newer release added the property.
        case unread
        /// The stored work continues with the same values.
        case warning
    }

    package var reason: String
    package var severity: Severity
    /// The text to report instead of `reason` in a rollback.
    package var rollbackReason: String?

    package init(_ reason: String, _ severity: Severity = .problem, inRollback: String? = nil) {
        (self.reason, self.severity, rollbackReason) = (reason, severity, inRollback)
    }

    /// Returns advice for a stored property that a state type does not decode.
    package static func remedy(forUnread path: String, in type: String = "State") -> String {
        """
        add `.renamed("…", formerly: "\(path.split(separator: ".").last ?? "")")` or `.removed("\(path)")` \
        to `static let propertyChanges: [PropertyChange]` in \(type)
        """
    }

    /// Checks a value that is never rewritten, such as a step's result or a message. Runs user code.
    package static func findings<Value: Codable>(
        in stored: [UInt8], as type: Value.Type, subject: String
    ) -> [DeployFinding] {
        guard let trace = try? PayloadCoding.trace(type, in: stored),
            let tree = try? ValueTree(stored, trace, removed: removals(in: trace))
        else { return [] }
        var (unread, setAside): (UnreadValues, [String]) = (UnreadValues(tree: tree), [])
        // Ignore the members that the type encodes without decoding them.
        if let value = trace.value as? Value, let plain = try? PayloadCoding.encode(value) {
            setAside = (try? unread.reattach(to: plain, of: type, isTurn: false)) ?? []
        }
        return Set(unread.paths + setAside).sorted().map { path in
            let text = "the code does not read \"\(path)\" in \(subject)"
            // Without a missing member, the code receives every value that it requests.
            guard trace.lacksMemberAtAnyDepth else { return DeployFinding(text, .warning) }
            return DeployFinding(
                """
                \(text); if you renamed it, keep its stored name with CodingKeys; otherwise conform its type \
                to DurableState and declare it as `.removed` in `propertyChanges`
                """, .unread, inRollback: "\(text); this is harmless if the newer release added the property")
        }
    }

    /// Returns the removals that the types in a value declare, with paths from the value's root.
    private static func removals(in trace: DecodingTrace) -> [PropertyChange] {
        let own = (trace.value as? any DurableState).map { StateCoding.shared(for: type(of: $0)).removals }
        var paths = Set((own ?? []).map(\.path))
        for (name, child) in trace.children {
            let component = trace.form == .plain && Int(name) == nil ? name : "*"
            paths.formUnion(removals(in: child).map { [component] + $0.path })
        }
        return paths.map { PropertyChange(path: $0, formerName: nil) }
    }

    /// Checks the state of a connection, which reads as `init()` if it cannot be decoded. Runs user code.
    package static func findings<Value: Codable>(
        inConnectionState stored: [UInt8], as type: Value.Type
    ) -> [Self] {
        var coding = EvolvingValue<Value>()
        do { _ = try coding.load(stored) } catch {
            return [Self("the state of a connection would be reset: \(PayloadCoding.explain(error))")]
        }
        return coding.unreadValues?.findings(reader: "PerConnectionState", type: "\(type)") ?? []
    }
}

extension UnreadValues {
    /// Reports each unread member of a state, and predicts whether a turn can set it aside.
    func findings(reader: String, type: String) -> [DeployFinding] {
        let unidentified = Set((tree?.unidentifiedPaths ?? []).map(\.dotted))
        return paths.map { path in
            let fate =
                unidentified.contains(path)
                ? "will be set aside if its object changes, because that object has no `id` or key"
                : "is kept"
            let text = "\(reader) does not read \"\(path)\", whose value \(fate)"
            return DeployFinding(
                "\(text); unless this is a rollback, \(DeployFinding.remedy(forUnread: path, in: type))",
                .unread,
                inRollback: text)
        }
    }
}
