import ApusTransport
import Foundation

/// Saves a partition's state store in a backup folder as packs of pages, and reassembles it.
package struct PartitionArchive: Sendable {
    package static let directory = "parts"
    /// How long a file that no backup lists is kept, because a backup in progress may need it: one day.
    static let unlistedFileGraceSeconds: TimeInterval = 86_400

    package let store: any BackupStore
    var directory: String = Self.directory

    /// Returns the path of one of the archive's files, relative to the backup folder.
    func path(of file: String) -> String { directory + "/" + file }

    // MARK: Storing

    /// Stores the pages that the previous backup lacks or that `PackPlan` repacks, and a new page index.
    /// - Parameters:
    ///   - part: The partition's entry for the manifest, without its files.
    ///   - file: The partition's state store.
    ///   - previous: The partition's entry in the previous backup.
    ///   - existing: The files in `directory`.
    ///   - keepsOldPages: Whether a reused pack may also contain pages that `file` no longer has.
    /// - Returns: The complete entry, and the number of bytes written.
    package func save(
        _ part: BackupManifest.Part, from file: ScratchFile, after previous: BackupManifest.Part?,
        existing: [String: StoredFile], keepsOldPages: Bool = true
    ) async throws(OperatorFailure) -> (part: BackupManifest.Part, written: Int) {
        let oldIndex = await reusableIndex(of: previous)
        let oldPacks = previous?.packs ?? []
        func isIntact(_ pack: Int) -> Bool {
            let listing = existing[part.packFile(oldPacks[pack])]
            return listing?.bytes == oldIndex.packSizes[pack] * PageIndex.pageBytes
        }
        let digests = try Self.digests(of: file, bytes: part.bytes)
        let plan = PackPlan(
            pages: digests, previous: oldIndex, isIntact: isIntact, keepsOldPages: keepsOldPages)
        var written = 0
        var packs = plan.keptPacks.map { oldPacks[$0] }
        for pages in plan.newPacks {
            let bytes = try file.read(pages: pages)
            let digest = PageDigest.hexDigest(of: bytes)
            try await store.write(bytes, to: path(of: part.packFile(digest)))
            packs.append(digest)
            written += bytes.count
        }
        let encodedIndex = plan.index.encoded()
        var saved = part
        saved.index = PageDigest.hexDigest(of: encodedIndex)
        saved.packs = packs
        try await store.write(encodedIndex, to: path(of: saved.mainFile))
        return (part: saved, written: written + encodedIndex.count)
    }

    /// Returns whether all files of `part` exist, its index is intact, and each pack has the indexed size.
    /// The contents of the packs are not read.
    func hasWholeFiles(of part: BackupManifest.Part, among existing: [String: StoredFile]) async -> Bool {
        guard part.isStored(in: existing) else { return false }
        // Manifests of format 1 can misstate the size.
        guard let packs = part.packs, part.isPacked else { return true }
        guard let index = try? await index(of: part) else { return false }
        return zip(packs, index.packSizes).allSatisfy { pack, pageCount in
            existing[part.packFile(pack)]?.bytes == pageCount * PageIndex.pageBytes
        }
    }

    /// Returns the index of the previous backup. If it is missing or unreadable, returns an empty index, so
    /// that every page is stored again.
    private func reusableIndex(of previous: BackupManifest.Part?) async -> PageIndex {
        guard let previous, previous.isPacked else { return PageIndex() }
        return (try? await index(of: previous)) ?? PageIndex()
    }

    private static func digests(of file: ScratchFile, bytes: Int) throws(OperatorFailure) -> [PageDigest] {
        guard bytes.isMultiple(of: PageIndex.pageBytes) else {
            throw .ended("a state store has \(bytes) bytes, which is not a whole number of pages")
        }
        return try (0..<bytes / PageIndex.pageBytes).map { (page) throws(OperatorFailure) -> PageDigest in
            try file.read(pages: [page]).withUnsafeBytes(PageDigest.init(of:))
        }
    }

    // MARK: Reassembling

    /// Reassembles a state store in a local directory, and verifies it. See `ScratchFile` for `isAnonymous`.
    package func load(
        _ part: BackupManifest.Part, into directory: String, isAnonymous: Bool = true
    ) async throws(OperatorFailure) -> ScratchFile {
        let file = try ScratchFile(in: directory, isAnonymous: isAnonymous)
        if part.isPacked {
            try await copyPages(of: part, to: file)
        } else {
            try await copyWholeFile(of: part, to: file)
        }
        try file.verify(part)
        return file
    }

    /// Downloads each pack once, verifies the pages that `part` uses, and writes them to their offsets.
    private func copyPages(of part: BackupManifest.Part, to file: ScratchFile) async throws(OperatorFailure) {
        let index = try await index(of: part)
        let size = PageIndex.pageBytes
        let pageNumbersByPack = Dictionary(grouping: index.pages.indices) { index.pages[$0].pack }
        for (pack, name) in (part.packs ?? []).map(part.packFile).enumerated() {
            let bytes = try await read(name)
            guard bytes.count == index.packSizes[pack] * size else {
                throw corruptionError(name, detail: "its size is wrong")
            }
            for number in pageNumbersByPack[pack] ?? [] {
                let page = index.pages[number]
                let contents = Array(bytes[page.slot * size..<(page.slot + 1) * size])
                guard contents.withUnsafeBytes(PageDigest.init(of:)) == page.digest else {
                    throw corruptionError(name, detail: "the checksum of a page does not match")
                }
                try file.write(contents, at: number * size)
            }
        }
    }

    /// Downloads a state store that was saved as a single file (manifest format 1).
    private func copyWholeFile(
        of part: BackupManifest.Part, to file: ScratchFile
    ) async throws(OperatorFailure) {
        let bytesPerRead = PageIndex.packPagesMax * PageIndex.pageBytes
        var offset = 0
        while true {
            let bytes = try await read(part.mainFile, range: offset..<offset + bytesPerRead)
            try file.write(bytes, at: offset)
            offset += bytes.count
            // Read to the end of the file, because manifests of older releases can list a wrong size.
            if bytes.count < bytesPerRead { return }
        }
    }

    /// Downloads a part's page index, and verifies it against the manifest.
    private func index(of part: BackupManifest.Part) async throws(OperatorFailure) -> PageIndex {
        let bytes = try await read(part.mainFile)
        guard PageDigest.hexDigest(of: bytes) == part.index else {
            throw corruptionError(part.mainFile, detail: "its checksum does not match")
        }
        let index: PageIndex
        do {
            index = try PageIndex.decode(bytes)
        } catch {
            throw corruptionError(part.mainFile, detail: "\(error)")
        }
        guard index.packSizes.count == part.packs?.count,
            index.pages.count * PageIndex.pageBytes == part.bytes
        else { throw corruptionError(part.mainFile, detail: "it does not match the backup's manifest") }
        return index
    }

    private func read(_ name: String, range: Range<Int>? = nil) async throws(OperatorFailure) -> [UInt8] {
        let name = path(of: name)
        guard let bytes = try await store.read(name, range: range) else {
            throw .ended("\(store.path(name)) is missing")
        }
        return bytes
    }

    private func corruptionError(_ name: String, detail: String) -> OperatorFailure {
        let location = store.path(path(of: name))
        return .ended(
            """
            \(location) is damaged: \(detail); restore another backup with --at; later backups can share \
            this file, so if the cluster is running, create a new one with `apus backup create --full`
            """)
    }
}
