import ApusBase

extension StagedBackup {
    /// The files that show that a node or a restore has used a directory.
    private static let traces: [String] = ["identity.lock", "identity", "restore.incomplete", "restore/ring"]

    /// The entries of a data directory, without the suffixes of copies and temporary files.
    private static let ownNames: Set<Substring> = [
        "access", "adoption", "audit", "backup-lineage", "backup-time", "ballast", "cluster", "control",
        "damaged", "disk-probe", "identity", "incoming", "lanes", "parts", "replaced", "restore", "running",
        "scan-position", "set-aside", "uncertain",
    ]
    private static let ownSuffixes: Set<Substring> = [
        "1", "copy", "download", "incomplete", "jsonl", "lock", "new",
    ]

    /// Throws if the directory has files that Apus has not written there, as a backup folder does. A node
    /// would mix its files with them, and could delete them.
    ///
    /// File systems create `lost+found` and hidden entries on an empty volume, so those are allowed.
    func requireNoForeignFiles() throws(StoreError) {
        let wasUsed: Bool = Self.traces.contains { StoreFile.exists(dataDirectory + "/" + $0) }
        let foreign: [String] = try StoreFile.fileNames(in: dataDirectory).filter { name in
            let belongsToVolume: Bool = name == "lost+found" || name.hasPrefix(".")
            return !belongsToVolume && !(wasUsed && Self.isOwn(name))
        }
        guard let example = foreign.min() else { return }
        throw .configuration(
            "\(dataDirectory) is not empty, and contains \(example): pass a new or empty directory as --data")
    }

    private static func isOwn(_ name: String) -> Bool {
        let words: [Substring] = name.split(separator: ".")
        return words.prefix(1).allSatisfy(ownNames.contains)
            && words.dropFirst().allSatisfy(ownSuffixes.contains)
    }
}
