/// The file contents of an empty state store, with and without page checksums.
struct StateTemplates: Sendable {
    private let withChecksums: [UInt8]
    /// Nil if the data directory already had checksums when it was opened.
    private let withoutChecksums: [UInt8]?
    private let stores: StateStoreSet

    init(for stores: StateStoreSet, scratch: String) throws(StoreError) {
        self.stores = stores
        withChecksums = try StateFile.template(scratch: scratch, hasChecksums: true)
        withoutChecksums = stores.usesChecksums ? nil : try StateFile.template(scratch: scratch)
    }

    /// The template for the data directory's current format version.
    var current: [UInt8] {
        guard let withoutChecksums, !stores.usesChecksums else { return withChecksums }
        return withoutChecksums
    }
}
