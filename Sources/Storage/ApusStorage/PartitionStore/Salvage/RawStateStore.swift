import ApusBase

/// A state store that may be damaged, opened for salvage. See `StateFile` for its tables.
struct RawStateStore {
    /// A table or an index, under its name in SQLite's schema.
    enum Tree: String {
        case meta, actor, item, database, page, chunk
        case actorNames = "sqlite_autoindex_actor_1"
        case databaseOwners = "sqlite_autoindex_database_1"

        var hasRowIDs: Bool { ![.item, .actorNames, .databaseOwners].contains(self) }
    }

    /// The root pages in `StateFile.template`. SQLite never moves them, because no table is ever dropped.
    private static let templateRoots: [Tree: Int] = [.meta: 3, .actor: 4, .actorNames: 5, .item: 7]

    /// The last applied record, or nil if its page is unreadable.
    private(set) var end: LogEnd?
    /// The file's format version, or nil if its first page is unreadable.
    private(set) var version: FormatVersion?
    /// Whether pages with valid checksums may be from different times.
    private(set) var isMixed: Bool = false
    private var trees: RawTrees
    private var roots: [Tree: Int] = [:]
    /// Whether a tree without an entry in `roots` is known not to exist.
    private var knowsAllRoots: Bool = false

    var hasChecksums: Bool { trees.pages.hasChecksums }

    /// - Parameter ignoresChecksums: whether to read the pages that fail their checksum too.
    init(path: String, ignoresChecksums: Bool = false) throws {
        var file = try RawPages(path: path)
        trees = RawTrees(file)
        let checkpointed: LogPosition? =
            file.hasChecksums ? try readMeta(at: Self.templateRoots[.meta])?.end.position : nil

        var recovered: RawPages = file
        recovered.overlay(Self.recoverableFrames(of: file))
        trees = RawTrees(recovered)
        let reached: LogPosition? = try readMeta(at: Self.templateRoots[.meta])?.end.position
        var isCheckpointAhead: Bool = DamageMarker.torn.exists(in: StoreFile.parent(of: path))
        if let checkpointed, let reached, reached < checkpointed { isCheckpointAhead = true }
        if isCheckpointAhead { overlayAllCommits(on: &file) } else { file = recovered }

        trees = RawTrees(file)
        try findRoots(path)
        if let meta = try readMeta(at: roots[.meta]) {
            end = meta.end
            // The same test as in `StateFile.verifyLog`.
            if let checkpointed, checkpointed < meta.base || checkpointed > meta.end.position {
                isMixed = true
            }
        }
        guard ignoresChecksums else { return }
        file.ignoresChecksums = true
        trees = RawTrees(file)
        if !knowsAllRoots { try? findRoots(path) }
    }

    /// Visits the readable rows of a tree, and returns the keys that may be missing.
    @discardableResult
    func forEachRow(of tree: Tree, _ visit: (RawRow) throws -> Void) throws -> RawTrees.Gaps {
        guard let root = roots[tree] else { return knowsAllRoots ? [] : RawTrees.everything }
        return try trees.forEachRow(under: root, hasRowIDs: tree.hasRowIDs, visit)
    }

    /// Returns whether the store has actors, none of which belongs to `partition`.
    func hasOnlyActors(outside partition: PartitionID, of ring: HashRing) throws -> Bool {
        struct OwnActorFound: Error {}
        var hasActors: Bool = false
        do {
            try forEachRow(of: .actor) { row in
                guard row.key > 0, let address = row.address(at: 1) else { return }
                // Ends the scan, which normally needs only one row.
                if ring.partition(of: address) == partition { throw OwnActorFound() }
                hasActors = true
            }
        } catch is OwnActorFound {
            return false
        }
        return hasActors
    }

    /// Returns the addresses of the actors whose rows are readable.
    func addresses() throws -> [ActorID: ActorAddress] {
        var addresses: [ActorID: ActorAddress] = [:]
        try forEachRow(of: .actor) { row in
            if row.key > 0 { addresses[ActorID(column: row.key)] = row.address(at: 1) }
        }
        return addresses
    }

    /// Treats the store as if its file were missing.
    mutating func ignoreContents() {
        end = nil
        roots = [:]
        knowsAllRoots = false
    }

    // MARK: The write-ahead log

    /// Returns the transactions before the first damaged frame. The journal has the records of the others.
    private static func recoverableFrames(of file: RawPages) -> ArraySlice<RawPages.Frame> {
        let intact = file.frames.prefix(file.recoverableFrameCount).prefix {
            !file.hasChecksums || RawPages.sealedNumber(of: $0.page) == $0.number
        }
        return intact.lastIndex { $0.committedPageCount > 0 }.map { intact[...$0] } ?? []
    }

    /// Completes a checkpoint that stopped at a damaged frame. The earlier state no longer exists, because
    /// the database file already has some later pages.
    private mutating func overlayAllCommits(on file: inout RawPages) {
        guard file.hasChecksums,
            let last = file.frames.lastIndex(where: { $0.isCurrent && $0.committedPageCount > 0 })
        else {
            isMixed = true
            return
        }
        let frames = file.frames[...last]
        // A frame that does not identify its page may have replaced any page.
        isMixed = frames.contains { !$0.isCurrent || RawPages.claimedNumber(of: $0.page) != $0.number }
        file.overlay(frames.filter(\.isCurrent))
    }

    // MARK: The schema

    private func readMeta(at root: Int?) throws -> (end: LogEnd, base: LogPosition)? {
        guard let root, let node = try trees.node(root), node.isLeaf, node.cellCount == 1,
            let row = try node.row(0, in: trees.pages), row.isComplete
        else { return nil }
        let numbers: [UInt64] = (0...5).map { UInt64(bitPattern: row.integer($0) ?? 0) }
        let end = LogEnd(
            epoch: Epoch(rawValue: numbers[3]), position: LogPosition(rawValue: numbers[1]), hash: numbers[2],
            time: numbers[4])
        return (end, LogPosition(rawValue: numbers[5]))
    }

    private mutating func findRoots(_ path: String) throws {
        var found: [Tree: Int] = [:]
        var unknownTables: [String] = []
        let gaps: RawTrees.Gaps = try trees.forEachRow(under: 1, hasRowIDs: true) { row in
            guard let name = row.text(1), let root = row.integer(3) else { return }
            if let tree = Tree(rawValue: name) {
                found[tree] = Int(root)
            } else if row.text(0) == "table", !["search", "sweep", "sqlite_"].contains(where: name.hasPrefix)
            {
                unknownTables.append(name)
            }
        }
        guard gaps.isEmpty, found[.actor] != nil,
            let number = try trees.pages.page(1)?.bigEndian(at: 60, count: 4)
        else { return try deduceRoots() }
        let newest = Int(FormatVersion.current.rawValue)
        // Without checksums, damage is the likelier cause, and it must not stop the other partitions.
        guard hasChecksums || number <= newest && unknownTables.isEmpty else { return }
        guard number <= newest else {
            throw StoreError.newerFormat(what: path, found: number, newest: newest)
        }
        if let name = unknownTables.first {
            throw StoreError.unknownFormat(what: path, detail: "table \(name)")
        }
        version = FormatVersion(rawValue: UInt8(number))
        roots = found
        knowsAllRoots = true
    }

    /// Identifies the trees without the schema. The optional tables with row IDs are `database`, which has
    /// three columns and is directly followed by its index and by `page`, and `chunk`.
    private mutating func deduceRoots() throws {
        guard hasChecksums else { return }
        roots = Self.templateRoots
        guard try trees.pages.page(2) != nil else { return }
        let lastTemplateRoot: Int = Self.templateRoots.values.reduce(0, max)
        for root in try trees.pointerMap().roots where root > lastTemplateRoot && !roots.values.contains(root)
        {
            guard let node = try trees.node(root) else { return }
            guard node.hasRowIDs else { continue }
            var columnCount: Int?
            let gaps = try trees.forEachRow(under: root, hasRowIDs: true) { columnCount = $0.columnCount }
            guard gaps.isEmpty else { return }
            if columnCount == 2 { roots[.chunk] = root }
            guard columnCount == 3 else { continue }
            roots[.database] = root
            roots[.databaseOwners] = root + 1
            roots[.page] = root + 2
        }
        knowsAllRoots = true
    }
}
