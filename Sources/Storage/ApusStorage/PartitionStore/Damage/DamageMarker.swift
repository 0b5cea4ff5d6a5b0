/// An empty file beside a state store, which preserves the knowledge of its damage across a restart.
enum DamageMarker: String, CaseIterable {
    /// The next start verifies the whole state store, and uses it if it is intact.
    case damaged
    /// A checkpoint stopped at a damaged page of the write-ahead log. The file mixes old and new pages with
    /// valid checksums, so verification would prove nothing.
    case torn

    static let tornDetail: String = "a checkpoint found a damaged write-ahead log"

    func path(in directory: String) -> String { directory + "/" + rawValue }

    func exists(in directory: String) -> Bool { StoreFile.exists(path(in: directory)) }

    static func removeAll(in directory: String) throws(StoreError) {
        for marker in allCases where marker.exists(in: directory) {
            try StoreFile.remove(marker.path(in: directory))
        }
    }
}
