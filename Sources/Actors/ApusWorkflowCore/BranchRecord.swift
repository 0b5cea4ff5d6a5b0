import ApusBase

/// How a branch of a join or a race ended.
package enum BranchOutcome: Hashable, Sendable {
    case completed(value: [UInt8])
    case failed(FailureRecord)
    /// The branch was cancelled, or never started, because other branches decided the outcome.
    case cancelled
}

/// The recorded outcome of one branch of a finished join or race.
package struct BranchRecord: Hashable, Sendable {
    /// The maximum number of branches in a join or race.
    package static let countMax = 10_000

    package var name: String
    package var outcome: BranchOutcome
    package var role: BranchRole
    /// Whether the entry stores `role`, which needs format version 11. Otherwise its decoder restores it.
    package var storesRole: Bool

    /// The first version of a history entry that has the roles of its branches.
    static let versionWithRoles: UInt8 = 22

    package init(name: String, outcome: BranchOutcome, role: BranchRole = .branch, storesRole: Bool = false) {
        self.name = name
        self.outcome = outcome
        self.role = role
        self.storesRole = storesRole
    }

    /// Whether the branch has thrown an error.
    package var hasFailed: Bool {
        if case .failed = outcome { return true }
        return role == .failedBody
    }

    package var hasResult: Bool { hasCompleted && role != .failedBody }

    var hasErrorValue: Bool {
        guard case .failed(let failure) = outcome else { return false }
        return failure.value != nil
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        writer.string(name)
        switch outcome {
        case .completed(let value):
            writer.byte(0)
            writer.blob(value)
        case .failed(let failure):
            writer.byte(1)
            failure.writeWithMarkedValue(to: &writer)
        case .cancelled: writer.byte(2)
        }
        if version >= Self.versionWithRoles { writer.byte(role.rawValue) }
    }

    static func readAll(_ reader: inout ByteReader, _ version: UInt8) throws(WireError) -> [BranchRecord] {
        let count = try reader.count("branches", limit: countMax)
        var branches: [BranchRecord] = []
        for _ in 0..<count {
            let name = try reader.string()
            let outcome: BranchOutcome
            switch try reader.byte() {
            case 0: outcome = .completed(value: try reader.blob())
            case 1: outcome = .failed(try FailureRecord.readWithMarkedValue(&reader))
            case 2: outcome = .cancelled
            case let tag: throw .unknown(what: "branch outcome", value: UInt64(tag))
            }
            var branch = BranchRecord(name: name, outcome: outcome, storesRole: version >= versionWithRoles)
            if branch.storesRole {
                let tag: UInt8 = try reader.byte()
                guard let role = BranchRole(rawValue: tag) else {
                    throw .unknown(what: "branch role", value: UInt64(tag))
                }
                branch.role = role
            }
            branches.append(branch)
        }
        return branches
    }
}
