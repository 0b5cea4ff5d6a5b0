import Testing

/// A version number does not say which capability a check protects, so code names a `FormatFeature` instead.
@Suite("Format gates name their features")
struct FormatGateRuleTests {
    /// The files that may compare with version numbers. `RecordAdmission` assigns encodings to versions. The
    /// others predate `FormatFeature`, so do not extend the list.
    private static let exemptPaths: Set<String> = [
        "Sources/Actors/ApusActorCore/Mailbox/Messages/UndeliveredMessages.swift",
        "Sources/Actors/ApusRuntime/Admission/RecordAdmission.swift",
        "Sources/Actors/ApusRuntime/Messaging/Inbox.swift",
        "Sources/Actors/ApusRuntime/Messaging/StoredCalls.swift",
        "Sources/Actors/ApusRuntime/Shard/Shard+Requests.swift",
        "Sources/Cluster/ApusCluster/ClusterService+Documents.swift",
        "Sources/Cluster/ApusCluster/ClusterService.swift",
        "Sources/Cluster/ApusCluster/PeerCall+Coding.swift",
        "Sources/Cluster/ApusCluster/ReplicationDriver.swift",
        "Sources/Cluster/ApusClusterCore/Control/ControlClient+Handover.swift",
        "Sources/Cluster/ApusClusterCore/Placement/ClusterMap+Coding.swift",
        "Sources/Cluster/ApusClusterCore/Placement/ClusterMap.swift",
        "Sources/Cluster/ApusClusterCore/Placement/Transition.swift",
        "Sources/Cluster/ApusMesh/Membership/Admission.swift",
        "Sources/Storage/ApusStorage/PartitionStore/Formats/IdentityFile.swift",
        "Sources/Storage/ApusStorage/PartitionStore/Journal/JournalRows.swift",
        "Sources/Storage/ApusStorage/PartitionStore/PartitionStore+Membership.swift",
        "Sources/Storage/ApusStorage/PartitionStore/State/StateFile.swift",
        "Sources/Storage/ApusStorage/PartitionStore/State/StateStoreSet.swift",
        "Sources/Storage/ApusStorage/PartitionStore/StoreOpener.swift",
    ]

    /// Returns the zero-based numbers of the lines that compare a value with a version number.
    private func comparisons(in source: SourceText) -> [Int] {
        let numberOnRight = #/(?:[<>]=?|[=!]=) (?:FormatVersion)?\.v\d/#
        let numberOnLeft = #/\.v\d+(?:\.rawValue)? (?:[<>]=?|[=!]=) /#
        return source.code.indices.filter { line in
            guard source.lines[line].containsBytes(of: ".v") else { return false }
            let code = String(decoding: source.code[line], as: UTF8.self)
            return code.contains(numberOnRight) || code.contains(numberOnLeft)
        }
    }

    @Test("Only exempt files compare with a version number")
    func onlyExemptFilesCompareWithVersionNumbers() throws {
        var unused: Set<String> = Self.exemptPaths
        for source in try Repository.sources() where source.isSwift && source.folder == "Sources" {
            let lines: [Int] = comparisons(in: source)
            if lines.isEmpty || unused.remove(source.path) != nil { continue }
            for line in lines {
                Issue.record("\(source.path):\(line + 1) compares with a version number; use supports(_:)")
            }
        }
        #expect(unused.isEmpty, "these files no longer need an exemption")
    }

    @Test("The rule finds comparisons, and ignores defaults and comments")
    func ruleFindsOnlyComparisons() {
        let lines: [String] = [
            "version >= .v3", "version < .v10", "number == FormatVersion.v7.rawValue", ".v4 <= version",
            "marked ?? .v1", "// version >= .v3", "version.supports(.streams)",
        ]
        let source = SourceText(path: "Sources/Example.swift", text: lines.joined(separator: "\n"))
        #expect(comparisons(in: source) == [0, 1, 2, 3])
    }
}
